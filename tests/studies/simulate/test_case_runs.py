"""Test the violations and the numbers that the run of a hand-made case reports."""

import time
from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.harness.network import parts_of
from tests.studies.simulate.made_cases import PATH, ROUNDS, count_members, count_rounds, make_case
from tests.studies.simulate.test_cases import LOSSES, pause
from vicinal._studies.simulate.instances import ReferenceRun
from vicinal._studies.simulate.run_cases import SeedResult, SeedTally, _can_still_erase_state, simulate_case
from vicinal.node._driver.agent import AgentDriver
from vicinal.node.protocol import Say
from vicinal.topologies.faults import LeaveEvent, LinkCutEvent, StateLossEvent


def test_the_guarantees_see_what_the_reference_run_recorded():
    reference = make_case(
        workload={"promises": lambda configs, results, records: records}
    ).instance.reference_run()
    assert reference.broken == [{i: {"round": k} for i in "abc"} for k in range(ROUNDS)]


@pytest.mark.parametrize("synchrony", ["rounds", "free"])
def test_the_reference_run_is_as_long_as_that_of_its_last_agent(synchrony):
    def protocol(config, snapshot):
        for _ in range(5 if config.free and config.agent == "a" else 8):
            yield Say()
        return config.agent

    result = simulate_case(make_case(parts_of(PATH, synchrony=synchrony), protocol))
    assert (result.violations, result.rounds) == ([], 8)


def test_a_result_counts_faults_restarts_and_time():
    events = [StateLossEvent(kind="amnesia", at=0.06, agents=("b",), down=2.0)]
    case = make_case(events=events, finale=[pause(0.0, 3.0), pause(500.0, 1.0)], spares=False)
    before = time.process_time()
    result = simulate_case(case)
    assert 0 <= result.seconds <= time.process_time() - before
    assert (result.violations, result.faults, result.faults_scheduled) == ([], {"amnesia": 1, "pause": 1}, 3)
    assert (result.epochs, result.quiet) == (1, 2.06)
    assert 5.06 < result.ended < 500 < result.bound


def test_a_loss_of_state_is_spared_only_near_the_end():
    def count_twice(config, snapshot):
        yield from count_rounds(config)
        yield from count_rounds(config)

    def count_losses(**changes):
        return simulate_case(make_case(protocol=count_twice, **changes)).faults["amnesia"]

    loss = [StateLossEvent(kind="amnesia", at=0.001, agents=("b",), down=0.1)]
    assert [
        count_losses(events=loss),
        count_losses(finale=loss),
        count_losses(finale=loss, spares=False),
    ] == [1, 0, 1]


@pytest.mark.parametrize(
    ("progress", "in_time"), [([(0, 5), (0, 4)], True), ([(0, 5), (0, 6)], False), ([(1, 0), (0, 9)], True)]
)
def test_a_restart_must_reach_the_furthest_agent_of_the_newest_epoch_in_time(progress, in_time):
    # The news takes 2 rounds to cross the graph and 2 to be noticed, and the last round is 9.
    agents = dict(enumerate(SimpleNamespace(epoch=epoch, round=round_) for epoch, round_ in progress))
    assert _can_still_erase_state(SimpleNamespace(agents=agents), ReferenceRun({}, 10, {}, [], 2)) == in_time


def test_an_asynchronous_agent_is_never_spared_a_loss_of_state():
    loss = StateLossEvent(kind="amnesia", at=0.0, agents=("a", "b", "c"), down=0.1)
    assert simulate_case(make_case(parts_of(PATH, synchrony="free"), finale=[loss])).faults["amnesia"]


def test_the_restarts_are_those_of_the_component_that_had_most():
    events = [
        LeaveEvent(kind="leave", at=0.0, agents=("b",)),
        LeaveEvent(kind="leave", at=0.06, agents=("d",)),
    ]
    epochs = {}
    case = make_case(parts_of([*PATH, ("c", "d")]), count_members, events=events, members=True)
    result = simulate_with(case, lambda driver: epochs.update({driver.id: driver.epoch}))
    assert epochs["a"] < epochs["c"] == result.epochs


def test_garbage_collection_resumes_after_a_run(monkeypatch):
    enabled = [True]
    collector = SimpleNamespace(
        isenabled=lambda: enabled[-1],
        enable=lambda: enabled.append(True),
        disable=lambda: enabled.append(False),
    )
    monkeypatch.setattr("vicinal._studies.simulate.run_cases.gc", collector)
    simulate_case(make_case())
    assert enabled[-1]


def test_a_users_protocol_gets_decoded_messages_in_the_reference_run_too():
    def protocol(config, snapshot):
        heard = yield Say([1, 2])
        return list(heard.messages.values())

    configs = {i: replace(config, _is_user_protocol=True) for i, config in parts_of(PATH).items()}
    assert simulate_case(make_case(configs, protocol)).violations == []


def list_violations(case, at_finish):
    return simulate_with(case, at_finish).violations


def simulate_with(case, at_finish):
    class Driver(AgentDriver):
        def finish(self):
            super().finish()
            at_finish(self)

    return simulate_case(case, make_agent=Driver)


def test_an_exception_or_an_unexpected_drop_is_a_violation():
    [violation] = list_violations(make_case(), lambda driver: 1 / 0)
    assert "ZeroDivisionError" in violation
    assert len(list_violations(make_case(), lambda driver: driver.count_dropped_message("body"))) == 3


@pytest.mark.parametrize(
    ("changes", "resent", "violations"),
    [
        ({}, 21, 0),  # 2 % of 3 x 1000 messages and one for each of the 4 links allow 64 in all
        ({}, 22, 1),
        ({"slow": None}, 22, 0),
        ({"faults": LOSSES}, 22, 0),
        ({"events": [pause(0.0, 0.1)]}, 22, 0),
        ({"finale": [pause(0.0, 0.1)]}, 22, 0),
    ],
)
def test_retransmissions_are_limited_if_only_the_machine_is_slow(changes, resent, violations):
    def set_traffic(driver):
        driver.traffic.sent, driver.traffic.resent = 1000, resent

    assert len(list_violations(make_case(**{"slow": (1e-4, 0.0)} | changes), set_traffic)) == violations


def test_groups_that_finished_apart_are_checked_again_after_they_merge():
    def drop_after_merging(driver):
        if driver.id == "c" and driver.peers:
            driver.count_dropped_message("body")

    cut = LinkCutEvent(kind="cut", at=0.0, links=(("b", "c"), ("c", "b")), lasts=30.0)
    case = make_case(parts_of(PATH, on_down="continue", grace=1.0), count_members, events=[cut], members=True)
    [violation] = list_violations(case, drop_after_merging)
    assert "body" in violation


def test_the_tally_adds_up_the_seeds():
    tally = SeedTally()
    assert not tally.count_evidence().list_gaps()
    times = {"ended": 3.0, "quiet": 1.0, "bound": 4.0, "seconds": 0.25}
    counts = {"rounds": 10, "steps": 100, "epochs": 1, "faults": {"crash": 0}, "faults_scheduled": 2}
    first = SeedResult(7, "small/fair/0", [], "", "", **times, **counts)
    tally.add(first)
    assert tally.count_evidence().list_gaps()
    tally.add(
        replace(first, seed=8, violations=["wrong"], ended=5.0, bound=20.0, seconds=0.5, faults={"cut": 2})
    )
    assert not tally.count_evidence().list_gaps()
    totals = tally.as_dict()
    assert [failed["seed"] for failed in totals.pop("failed")] == [8]
    assert totals == {
        "seeds": 2,
        "rounds": 20,
        "steps": 200,
        "epochs": 2,
        "virtual_seconds": 8.0,
        "cpu_seconds": 0.75,
        "slowest": (0.5, 8),
        "tightest": (0.75, 7),
        "instances": {"small/fair": 2},
        "faults": {"crash": 0, "cut": 2},
        "faults_scheduled": 4,
    }
