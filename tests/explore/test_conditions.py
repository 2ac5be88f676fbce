"""Test which conditions are accepted, what they see, and when they have examined nothing."""

import asyncio
import functools
import itertools
import operator

import pytest

import vicinal
from vicinal import Failure, Simulation, search
from vicinal.agents import Nondeterministic, Register, Snapshot, linearizable
from vicinal.node._async.condition_checker import ALL_DOWN, ConditionChecker, count_examined

ALONE = {"a": []}
EMPTY = Snapshot()


async def answer(node):
    node.state["began"] = True
    await asyncio.sleep(1)
    return 42


def nobody_disagrees(net, value=42):
    assert all(result == value for result in net.results.values())


def nobody_returns(net):
    assert not net.results
    assert "a" not in net.results
    assert net.results == {}
    assert len(net.results) == 0


def generator(net):
    yield


class ReadsStates:
    results = ()

    def __call__(self, net):
        return all(net.states.values()) and all(self.results)


class Agreement:
    def __call__(self, net):
        return self.holds(net)

    def holds(self, net):
        return self.count(net) <= 1

    @staticmethod
    def count(net):
        return len(set(net.results.values()))


def wrap(condition):
    return lambda net: condition(net)


class Suite:
    def __init__(self, *checks):
        self.checks = checks

    def __call__(self, net):
        return all(check(net) for check in self.checks)


def names_its_list(net):
    return len(OWN_LIST) > 0 and all(net.results.values())


AGREEMENT = Agreement()
CHECKS = {"agreement": AGREEMENT.holds, "value": nobody_disagrees}
MIXED_CHECKS = {"early": lambda net: net.now < 5, "value": nobody_disagrees}
SETTINGS = {"limit": 5, "check": nobody_disagrees}
OWN_LIST = [names_its_list]
all_return_one = functools.partial(nobody_disagrees, value=1)


@pytest.mark.parametrize(
    ("condition", "gap"),
    [
        (nobody_disagrees, "no agent returned"),
        (functools.partial(nobody_disagrees, value=1), "no agent returned"),
        (ReadsStates(), "every agent was down"),
        (lambda net: all(net.states.get(name) for name in "ab"), "every agent was down"),
        (lambda net: len(net.results) <= 1, "no agent returned"),
        (lambda net: not net.results or net.results["a"], "no agent returned"),
        (lambda net: nobody_disagrees(net), "no agent returned"),
        (lambda net: all_return_one(net), "no agent returned"),
        (lambda net: AGREEMENT.holds(net), "no agent returned"),
        (lambda net: Agreement.count(net) <= 1, "no agent returned"),
        (AGREEMENT, "no agent returned"),
        (wrap(AGREEMENT.holds), "no agent returned"),
        (wrap(AGREEMENT), "no agent returned"),
        (lambda net: CHECKS["agreement"](net), "no agent returned"),
        (lambda net: OWN_LIST[0](net), "no agent returned"),
        (Suite(AGREEMENT.holds, all_return_one), "no agent returned"),
        (lambda net: MIXED_CHECKS["early"](net), None),
        (lambda net: net.now < SETTINGS["limit"], None),
        (Suite(nobody_returns), None),
        (wrap(nobody_returns), None),
        (lambda net: all(name not in net.states for name in "ab"), None),
        (lambda net: net.results == {}, None),
        (lambda net: len(net.results) == 0, None),
        (nobody_returns, None),
        (lambda net, other=None: other != net.states, "every agent was down"),
        (lambda net: not EMPTY.results, None),
        (lambda net: (net, "results") != (), None),
        (operator.truth, None),
    ],
)
def test_a_pass_on_an_empty_network_names_what_the_condition_has_missed(condition, gap):
    failure = count_examined(condition, EMPTY, without_states=ALL_DOWN).find_failure()
    assert failure is None if gap is None else gap in failure[1]


async def serve(node):
    node.state["began"] = True
    await node.receive()


def describe_states(net):
    return f"states: {net.states}"


def describe_results(net):
    return f"returned so far: {net.results}"


def asserts_with_a_helper(net):
    assert all(result == 42 for result in net.results.values()), describe_states(net)


def asserts_with_a_loop(net):
    assert all(result == 42 for result in net.results.values()), [x["began"] for x in net.states.values()]


def prints_with_a_helper(net):
    print(describe_states(net))
    return all(result == 42 for result in net.results.values())


@pytest.mark.parametrize("condition", [asserts_with_a_helper, asserts_with_a_loop, prints_with_a_helper])
def test_describing_the_states_does_not_make_up_for_missing_results(condition):
    with pytest.raises(Failure, match="reads `results`, but no agent returned"):
        search(ALONE, serve, seeds=1, duration=1, eventually=[condition])


def test_a_condition_may_run_a_list_of_helpers_that_assert():
    checks = [nobody_disagrees]

    def runs_all(net):
        for check in checks:
            check(net)

    assert search(ALONE, answer, seeds=1, eventually=[runs_all]) == 1
    with pytest.raises(Failure, match="runs_all reads `results`, but no agent returned"):
        search(ALONE, serve, seeds=1, duration=1, eventually=[runs_all])


def test_an_assertion_among_the_settings_does_not_hide_a_forgotten_return():
    def forgets_to_return(net):
        all(result == SETTINGS["limit"] for result in net.results.values())

    with pytest.raises(TypeError, match="forgets_to_return returned None"):
        search(ALONE, answer, seeds=1, eventually=[forgets_to_return])


def test_the_message_of_an_assertion_need_not_have_results():
    def describe(net):
        return describe_results(net)

    def asserts(net):
        assert net.now >= 0, describe(net)

    def raises(net):
        if net.now < 0:
            raise ValueError(len(net.results), describe_results(net))

    assert search(ALONE, serve, seeds=1, duration=1, eventually=[asserts, raises]) == 1


@pytest.mark.parametrize("when", ["always", "eventually"])
def test_a_condition_that_was_never_evaluated_is_named(when, caplog):
    Simulation(ALONE, answer, **{when: [nobody_disagrees]}).run()
    assert not caplog.records
    with (
        pytest.raises(Failure, match="nobody_disagrees was never evaluated"),
        Simulation(ALONE, answer, **{when: [nobody_disagrees]}),
    ):
        pass


@pytest.mark.parametrize("condition", [True, generator])
def test_what_cannot_fail_is_refused_as_a_condition(condition):
    with Simulation(ALONE, answer) as sim, pytest.raises(TypeError, match="plain functions"):
        sim.run_until(condition)


def test_always_sees_the_first_state_and_the_result():
    seen = []

    def note(net):
        seen.append((round(net.now), list(net.states), dict(net.results)))
        return not net.results

    with pytest.raises(Failure, match="'a': 42"):
        Simulation(ALONE, answer, always=[note]).run()
    assert (seen[0], seen[-1]) == ((0, ["a"], {}), (1, ["a"], {"a": 42}))


def test_a_failure_of_a_later_seed_that_does_not_repeat_is_nondeterministic():
    calls = itertools.count()

    def flaky(net):
        return next(calls) != 2

    with pytest.raises(Nondeterministic, match=r"seed 1 .* fails flaky .* passes"):
        search(ALONE, answer, eventually=[flaky])


def test_the_line_that_repeats_a_failure_is_valid_code():
    always = [nobody_disagrees]
    eventually = [nobody_disagrees, lambda net: False]
    with pytest.raises(Failure) as caught:
        Simulation(ALONE, answer, rules={"x": 1}, always=always, eventually=eventually).run()
    line = str(caught.value).partition("To reproduce: ")[2].splitlines()[0]
    assert "rules={'x': 1}" in line
    with pytest.raises(Failure) as again:
        eval(line, {**globals(), "vicinal": vicinal, "graph": ALONE, "eventually": eventually})
    assert str(again.value) == str(caught.value)


def test_linearizable_needs_a_model_and_a_history_which_may_be_empty_until_the_end():
    with pytest.raises(TypeError, match="got a class"):
        linearizable(Register)
    with pytest.raises(RuntimeError, match="keep a history"):
        linearizable(Register())(EMPTY)
    assert ConditionChecker().find_violation(linearizable(Register()), Snapshot(history=[])) is None


def test_an_exception_is_reported_instead_of_the_broken_state_that_it_leaves():
    async def agent(node):
        node.state["half done"] = True
        raise KeyError

    with pytest.raises(Failure, match=r"^KeyError"):
        Simulation(ALONE, agent, always=[lambda net: not net.states["a"]]).run()
