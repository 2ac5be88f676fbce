"""Test that all commands and displays report the same welfare, rounds and outcome, for every mechanism."""

from pathlib import Path

import pytest

from vicinal import run
from vicinal._results.judge.run_loading import load_recorded_run
from vicinal._show.page import scene
from vicinal._show.page.run_follower import RunFollower
from vicinal._studies.deviate.experiment import run_honest_baseline
from vicinal._studies.deviate.trial import ExperimentSetup
from vicinal._studies.sweep.planning.grid import SweepCell
from vicinal._studies.sweep.running.cell import SweepPlan, run_cell
from vicinal.interface import plugins
from vicinal.topologies import load_scenario

FIVE = ('topology={generator="star",agents=5}',)
TYPES = (*FIVE, "environment.counts=[4,1]")
SCENARIOS = {
    "private-goods": ("star-9", FIVE),
    "public-goods": ("public-tree-31", FIVE),
    "summary": ("summary-tree-31", FIVE),
    "consensus": ("consensus-ratio-er-31", FIVE),
    "clearing": ("convex-street-3", ()),
    "unicast": ("network-corn-5", ()),
    "multicast": ("network-multicast-9", ()),
    "linear": ("network-microgrid-7", ()),
    "proportional": ("two-sided-log-15", ()),
    "proportional-gossip": ("two-sided-gossip-12", ()),
    "proportional-network": ("two-sided-network-15", ()),
    "trading-post": ("trading-lie-5", ()),
    "maxmin": ("maxmin-links-10", ()),
    "fair": ("fair-grid-100", (*TYPES, "mechanism.eps=0.001")),
    "fair-bayesian": ("fair-bayesian-100", (*TYPES, "mechanism.eps=0.001")),
    "clarke": ("clarke-grid-100", TYPES),
    "peak-price": ("peak-price-grid-100", TYPES),
    "apex-voting": ("apex-voting-31", (*FIVE, "mechanism.rounds=40")),
    "apex-allocation": ("apex-allocation-20", (*FIVE, "mechanism.rounds=40")),
    "apex-matching": ("apex-matching-9", ("mechanism.rounds=40",)),
    "dynamic-game": ("contribution-ring-5", ("environment.stages=3",)),
}


def test_every_mechanism_has_a_scenario():
    assert set(SCENARIOS) == set(plugins.mechanism_names())


def assert_page_ends_on(result):
    page = RunFollower(scene.read_scene(Path(result.run_dir)))
    page.open()
    frames, outcome = page.frames, page.status_to_json()["outcome"]
    assert (outcome["rounds"], outcome["play_rounds"]) == (result.rounds, result.play_rounds)
    assert frames.latest.max() == result.rounds - 1
    shown, expected = {}, {}
    for quantity in result.quantities:
        for agent, values in quantity.values.items() if quantity.of == "agent" else ():
            for k, value in enumerate(values):
                names = {f"{quantity.name}.{k}", *([quantity.name] if len(values) == 1 else [])}
                for name in names & frames.values.keys():
                    shown[agent, name] = frames.values[name][frames.used - 1, frames.agents.index(agent)]
                    expected[agent, name] = value
    assert shown
    assert shown == pytest.approx(expected, rel=1e-6)  # the page's values are float32


@pytest.mark.extended(but=["consensus"])
@pytest.mark.parametrize("mechanism", SCENARIOS)
def test_all_commands_agree(mechanism, tmp_path):
    source, overrides = SCENARIOS[mechanism]
    loaded = load_scenario(source, overrides)
    result = run(loaded, lockstep=True, plot=False, out=tmp_path / "run")
    welfare = result.numbers.get("welfare")
    assert result.mechanism == mechanism
    assert_page_ends_on(result)

    row = run_cell(SweepPlan(source, overrides, lockstep=True), SweepCell((), loaded.spec.seed))
    assert (row["rounds"], row["play_rounds"], row["welfare"]) == (result.rounds, result.play_rounds, welfare)

    checked = load_recorded_run(tmp_path / "run").judged()
    assert (checked.rounds, checked.play_rounds) == (result.rounds, result.play_rounds)
    assert checked.numbers.get("welfare") == welfare

    if loaded.family.deviations is not None:
        honest, _ = run_honest_baseline(ExperimentSetup.of(loaded), ())
        # `vicinal deviate` runs network mechanisms with a stricter stopping rule than a normal run uses. The
        # two welfare values therefore agree only within the normal run's tolerance.
        if "steps" in result.numbers:
            assert honest.unit == "steps"
            assert honest.welfare == pytest.approx(welfare, rel=result.tolerance)
        else:
            assert honest.rounds == result.play_rounds
            assert honest.welfare == pytest.approx(welfare, rel=1e-9)


@pytest.mark.parametrize("every", [1, 7])
def test_the_page_of_an_unconverged_run_ends_on_its_result(every, tmp_path):
    overrides = ["stopping.max_rounds=3", f"record.every={every}"]
    assert_page_ends_on(run("star-9", overrides=overrides, lockstep=True, plot=False, out=tmp_path / "run"))
