"""The trials and gains of ``vicinal deviate --strategy``, for protocols whose outcomes are written down."""

from dataclasses import dataclass, replace

import pytest

import vicinal
from tests.studies.deviate import shop
from vicinal._studies.deviate import experiment
from vicinal._studies.deviate.trial import ExperimentSetup, run_trial
from vicinal.interface.outcome import AgentResult, OutcomeSpec
from vicinal.mechanisms import Allocation, Say
from vicinal.node.protocol.errors import Diverged


@pytest.fixture(scope="module")
def stage():
    return ExperimentSetup.of(shop.load_shop())


def measure(stage, sizes, agents="a", strategy="inflate", **options):
    wish = experiment.DeviateOptions(tuple(agents), strategy, tuple(sizes), **options)
    return experiment.measure_deviation_gains(stage, wish)


def gain(agent, size):
    return pytest.approx(shop.payoff(agent, size) - shop.payoff(agent, 1))


@pytest.mark.parametrize("strategy", ["inflate", "gamble"])
def test_gains_are_expected_payoffs_minus_the_honest_ones(stage, strategy):
    report = measure(stage, [0.5, 1.25], "ab", strategy)
    assert report.naive == {"a": 7, "b": 7}
    for point in report.points:
        assert point.held == {i: gain(i, point.size) for i in "ab"}
        assert point.gains == {i: gain(i, point.size) for i in "abc"}
        assert point.naive == dict.fromkeys("ab", 7 * point.size - 7)


def test_a_unilateral_gain_needs_only_the_honest_run(stage):
    _, payoffs = experiment.run_honest_baseline(stage, ("b",))
    options = experiment.DeviateOptions(("b",), "inflate", ())
    assert experiment.measure_unilateral_gain(stage, options, 2.0, payoffs["b"]) == gain("b", 2)


def test_a_baseline_that_lacks_one_size_is_not_reported(stage):
    assert measure(stage, [2, 3]).naive == {}


def test_by_default_deviators_get_more_rounds_than_the_honest_run(stage):
    report = measure(stage, [2])
    assert report.bound == 4 * report.honest.rounds + 100
    assert measure(stage, [2], rounds=7).bound == 7


def test_progress_is_shown_after_each_run(stage):
    lines = []
    experiment.measure_deviation_gains(
        stage, experiment.DeviateOptions(("a",), "inflate", (2, 3)), lines.append
    )
    assert len(lines) == 3


def test_a_run_diverges_at_a_million_times_the_largest_honest_amount(stage):
    report = measure(stage, [-1, 0.9e6, 1.1e6], "b", rounds=7)
    assert [point.learning.welfare is None for point in report.points] == [True, False, True]
    assert [point.learning.rounds for point in report.points[::2]] == [7, 7]


@pytest.mark.parametrize(
    ("agent", "size", "changes"),
    [("a", 1, False), ("a", 1.5, True), ("c", 2, False), ("c", -1, True)],
    ids=["honest", "same payoff", "same messages", "diverges"],
)
def test_a_size_is_a_deviation_if_it_changes_a_message(stage, agent, size, changes):
    assert measure(stage, [size], agent).as_dict()["changes_report"] == changes


def test_a_size_is_a_deviation_if_it_changes_only_one_expected_payoff(stage, monkeypatch):
    monkeypatch.setattr(shop, "Say", lambda amount: Say(0.0))
    assert measure(stage, [2], "ac").points[0].changes_report


def test_honesty_is_best_if_nothing_is_at_stake(stage):
    report = replace(measure(stage, [2], "c"), scale=0.0)
    assert (report.honesty_is_best_response, report.learning_matters) == (True, False)


@pytest.mark.parametrize(
    ("sizes", "options", "finer"),
    [
        ([0.5, 1, 2], {}, [1.25]),
        ([1, 4.2], {}, [1.2]),
        ([0.5, 1], {}, []),
        ([0.5, 2], {"refine": False}, []),
        ([0.5, 2], {"strategy": "gamble"}, []),
        ([0.5, 2], {"strategy": "never-honest"}, []),
        ([0.5, 2], {"agents": "c"}, []),
    ],
)
def test_the_first_finer_size_that_gains_is_added(stage, sizes, options, finer):
    report = measure(stage, sizes, **{"refine": True} | options)
    assert [point.size for point in report.points] == sorted(sizes + finer)


def test_there_is_no_experiment_without_an_honest_equilibrium(stage, monkeypatch):
    monkeypatch.setattr(shop, "Allocation", lambda *_, satisfied: Allocation([1.0], satisfied=False))
    with pytest.raises(vicinal.RunFailed, match="honest play"):
        measure(stage, [2])


def play(stage, amounts, limit, converged="", **options):
    """Run a trial in which an agent gets ``amounts(agent, round)``, and pays the number of the round."""

    def protocol(config, resume):
        for round_ in range(1, config.rules["stopping"]["max_rounds"] + 1):
            own = amounts(config.agent, round_)
            record = {f"allocation.{k}": x for k, x in enumerate(own)}
            yield Say(0.0, record=record | {"payment": round_, "price": 99.0})
        yield Say(0.0, record={"payment": 99.0})
        return Allocation(own, round_, satisfied=config.agent in converged)

    return run_trial(stage, stage.parts(limit), protocol, **options)[0]


@pytest.mark.parametrize(
    ("limit", "converged", "mean", "words"),
    [(12, "ab", 11, "last 3"), (3, "", 3, "last 1"), (12, "abc", 12, "converged after")],
)
def test_only_an_unconverged_trial_is_the_mean_of_its_last_quarter(stage, limit, converged, mean, words):
    trial = play(stage, lambda _, round_: [round_, 5.0], limit, converged)
    assert (trial.allocation["b"], trial.taxes["b"], trial.unit) == ([mean, 5], mean, "rounds")
    assert trial.payoffs["b"] == -3 * (mean + 5) - mean
    assert words in trial.how


@pytest.mark.parametrize(
    ("size", "drift", "is_constant"), [(-1e3, 1e-7, True), (-1e3, 1e-5, False), (0, 0, True)]
)
def test_an_unconverged_trial_says_if_all_allocations_stand_still(stage, size, drift, is_constant):
    trial = play(stage, lambda agent, round_: [size, drift * round_] if agent == "b" else [0, 0], 8)
    assert ("constant" in trial.how) == is_constant


@pytest.mark.parametrize(("converged", "diverges"), [("ab", True), ("abc", False)])
def test_a_large_amount_is_no_divergence_if_all_agents_have_converged(stage, converged, diverges):
    assert (play(stage, lambda *_: [1.0, -9.0], 1, converged, far=8).welfare is None) == diverges


def end_with(stage, make_result):
    def protocol(config, resume):
        yield Say(0.0)
        return make_result()

    return run_trial(stage, stage.parts(5), protocol)[0]


@pytest.mark.parametrize("over", ["lockstep", "virtual"])
def test_divergence_is_a_result_and_any_other_error_fails_the_trial(stage, over):
    def diverge():
        raise Diverged("too much")

    assert end_with(replace(stage, over=over), diverge).how.startswith("diverges")
    with pytest.raises(vicinal.RunFailed, match="ZeroDivisionError"):
        end_with(replace(stage, over=over), lambda: 1 / 0)
    with pytest.raises(vicinal.RunFailed, match="KeyError"):
        end_with(replace(stage, over=over), lambda: {}["Diverged"])


@pytest.mark.broker
@pytest.mark.processes
def test_divergence_in_another_process_is_a_result(stage, tmp_path, monkeypatch, request):
    monkeypatch.setenv("PYTHONPATH", str(request.config.rootpath))  # the agents import the shop
    report = measure(replace(stage, over="broker", directory=tmp_path), [-1])
    assert report.points[0].learning.how.startswith("diverges")


def test_a_result_without_the_declared_fields_fails_the_trial(stage):
    with pytest.raises((vicinal.RunFailed, vicinal.UserError), match="allocation"):
        end_with(stage, AgentResult)


@dataclass(frozen=True)
class Taxed(AgentResult):
    allocation: float = 4.0
    tax: float = 3.0
    steps: int = 17


@pytest.mark.parametrize(
    ("outcome", "tax"),
    [(None, 3), (OutcomeSpec(payment=None), 0), (OutcomeSpec(payment=None, allocation=None), 0)],
)
def test_undeclared_fields_are_read_by_their_usual_names(outcome, tax, monkeypatch):
    stage = ExperimentSetup.of(shop.load_shop())
    monkeypatch.setattr(shop.Shop, "outcome", outcome)
    trial = end_with(stage, Taxed)
    assert (trial.payoffs["a"], trial.rounds, trial.unit) == (2 * 4 - tax, 17, "steps")
