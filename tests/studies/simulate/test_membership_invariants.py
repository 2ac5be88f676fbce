"""Test that each invariant of a simulated run with leaving agents is violated alone.

The checker is shown the drivers of a finished run on the path a - b - c, with some attributes changed.
"""

from functools import cache
from types import SimpleNamespace

import pytest

from tests.harness.network import parts_of
from tests.studies.simulate.made_cases import PATH, ROUNDS, count_members, make_case
from tests.studies.simulate.test_invariants import show
from vicinal._studies.simulate.membership_checker import MembershipInvariantChecker
from vicinal.node._driver.states import JOINING, PLAYING
from vicinal.node.protocol import Say
from vicinal.node.protocol.errors import ComponentTooSmall
from vicinal.runner._virtual.simulated_agents import SimulatedWorld


class Changed:
    """A view of an object in which some attributes have other values."""

    def __init__(self, original, **changes):
        vars(self).update(changes, original=original)

    def __getattr__(self, name):
        return getattr(self.original, name)


@cache
def run_path():
    world = SimulatedWorld(parts_of(PATH), count_members, 0)
    world.start()
    world.run(100.0)
    return world.agents


def ended(name, peers=None, *, size=2, finished=True, stranded=None, has_message=True, **changes):
    driver = run_path()[name]
    message = Say() if has_message else None
    protocol = Changed(
        driver.protocol_instance,
        finished=finished,
        stranded=stranded,
        current_message=message,
        rounds_sent=driver.protocol_instance.rounds_sent if has_message else 0,
    )
    peers = driver.peers if peers is None else tuple(peers)
    result = {"agents": size, "diameter": size - 1, "absent": [j for j in driver.peers if j not in peers]}
    return Changed(driver, protocol_instance=protocol, peers=peers, **{"result": result} | changes)


def running(name, peers=None, **changes):
    return ended(name, peers, finished=False, **{"state": PLAYING, "round": 0} | changes)


def world_of(*agents, disagreement=None, finished=True):
    agents = {agent.id: agent for agent in agents}
    return SimpleNamespace(
        agents=agents,
        lost=set("abc") - set(agents),
        describe_disagreement=lambda: disagreement,
        all_finished=lambda: finished,
    )


def list_violations(*steps, end=None, protocol=count_members, **case):
    checker = show(MembershipInvariantChecker(make_case(protocol=protocol, **case)), steps)
    if end is not None:
        checker.check_final_state(end)
    return checker.violations


def count(*steps, **options):
    return len(list_violations(*steps, **options))


def test_peers_change_within_an_epoch_only_after_a_loss_of_state():
    first, second = running("b", "ac"), running("b", "a", round=1)
    assert count(first, second, running("b", "a", round=2)) == 1
    assert count(first, "crash b 1.0", second) == 1
    assert count(first, "amnesia a 1.0", second) == 1
    assert count(first, "amnesia b 1.0", second) == 0
    assert count(first, second, store="torn") == 0
    assert count(first, running("b", "a", epoch=1)) == 0


def test_the_peers_of_an_agent_that_has_not_started_do_not_count():
    assert count(running("b", "ac", state=JOINING), running("b", "a", round=1)) == 0
    assert count(running("b", "ac", has_message=False, result=None), running("b", "a", round=1)) == 0


def test_an_epoch_goes_back_only_with_a_restart():
    assert count(running("b", epoch=1), running("b")) == 1
    assert count(running("b", epoch=1), running("b", incarnation=1)) == 0
    assert count(running("b", epoch=1), "amnesia b 1.0", running("b")) == 0


@pytest.mark.parametrize(
    ("changes", "violations"),
    [
        ({}, 0),
        ({"round": ROUNDS}, 1),
        ({"round": ROUNDS - 2}, 1),
        ({"size": 3}, 1),
        ({"stranded": "agent b: too few"}, 1),
    ],
)
def test_a_result_must_match_the_lockstep_run_of_its_component(changes, violations):
    assert count(running("a"), ended("b", "a", **changes)) == violations


def test_all_agents_of_a_result_took_part_and_counted_each_other():
    assert count(running("c"), running("b"), ended("a", size=3)) == 0
    for steps_of_c in ([], [running("c", "")]):
        checker = MembershipInvariantChecker(make_case(protocol=count_members))
        show(checker, [*steps_of_c, running("b"), ended("a", size=3)])
        assert " c " in checker.violations[0]


def name_the_agents(configs, results, records):
    return ["".join(results)]


def test_a_component_must_meet_the_guarantees():
    [violation] = list_violations(running("a"), ended("b", "a"), workload={"promises": name_the_agents})
    assert violation.endswith(" ab")


@pytest.mark.parametrize(
    ("error", "stranded", "violations"),
    [
        (ComponentTooSmall, "agent a: too few", 0),
        (ComponentTooSmall, "agent a: another reason", 1),
        (ComponentTooSmall, None, 1),
        (ValueError, "agent a: too few", 1),
    ],
)
def test_an_agent_has_no_result_only_if_its_component_is_too_small(error, stranded, violations):
    def refuse(config, snapshot):
        yield Say()
        raise error("too few")

    assert count(ended("a", "", stranded=stranded), protocol=refuse) == violations


def test_all_agents_end_finished_in_agreement_and_without_unexpected_drops():
    assert count(end=world_of(ended("a", rejected={"duplicate": 1}))) == 0
    assert count(end=world_of(ended("a", rejected={"body": 1}))) == 1
    assert count(end=world_of(ended("a", rejected={"body": 1})), store="torn") == 0
    assert count(end=world_of(ended("a", finished=False))) == 1
    assert count(end=world_of(ended("a"), disagreement="a expects b")) == 1


def test_final_reports_must_agree_unless_an_agent_has_resumed():
    steps = [running("b", "a"), ended("a"), ended("b", "", size=1, epoch=1)]
    end = world_of(ended("a"), ended("b"))
    assert count(*steps, end=end) == 1
    assert count(*steps, running("a", "", epoch=1), end=end) == 0


def test_a_run_is_over_once_the_survivors_have_finished_together():
    is_over = MembershipInvariantChecker(make_case()).all_finished_and_connected
    assert is_over(world_of(ended("a"), ended("b", "a")))
    assert not is_over(world_of(ended("a"), ended("b", "a"), finished=False))
    assert not is_over(world_of(ended("a"), ended("b", "a"), ended("c", "")))


@pytest.mark.parametrize(
    ("peers", "sizes", "components"),
    [
        ({"a": "b", "b": "ac", "c": "b"}, [3, 3, 3], ["abc"]),
        ({"a": "b", "b": "a", "c": ""}, [2, 2, 1], ["ab", "c"]),
        ({"a": "", "b": "c"}, [1, 2], ["a"]),  # c took part in the result of b, and has gone
    ],
)
def test_asynchronous_results_are_checked_once_for_each_complete_component(peers, sizes, components):
    agents = [ended(i, peers[i], size=size) for i, size in zip(peers, sizes, strict=True)]
    violations = list_violations(
        *agents,
        end=world_of(*agents),
        configs=parts_of(PATH, synchrony="free"),
        workload={"promises": name_the_agents},
    )
    assert [violation.split()[-1] for violation in violations] == components


@pytest.mark.parametrize(
    ("names", "stranded", "violations"), [("ab", "ab", 0), ("ab", "a", 1), ("abc", "abc", 1)]
)
def test_only_a_whole_component_of_two_asynchronous_agents_may_have_no_result(names, stranded, violations):
    agents = [ended(i, stranded="too few" if i in stranded else None) for i in names]
    assert count(end=world_of(*agents), configs=parts_of(PATH, synchrony="free")) == violations
