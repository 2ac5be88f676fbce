"""Test complete APEX runs: invalid scenarios, faults, agents that leave, and reproducing published
results.
"""

import json

import pytest

from vicinal import run
from vicinal.interface.reproduction import ReproduceOptions
from vicinal.mechanisms.apex._experiments.reproduction.cases import ApexCase
from vicinal.mechanisms.apex._experiments.reproduction.reproduction import ApexReproduction
from vicinal.topologies import ScenarioError, load_scenario

VOTE = """
[topology]
generator = "ring"
agents = 5
[environment]
kind = "{kind}"
{environment}
[mechanism]
name = "apex-{name}"
rounds = 40
{mechanism}
{more}
"""
NAMES = {"alternatives": "voting", "items": "allocation", "partners": "matching"}


def scenario(folder, kind="alternatives", environment="", mechanism="", more=""):
    path = folder / "group.toml"
    if not any(key in environment for key in ("scores", "file")):
        environment += "\nscores = { uniform = [0.0, 1.0] }"
    path.write_text(
        VOTE.format(kind=kind, environment=environment, name=NAMES[kind], mechanism=mechanism, more=more)
    )
    return path


@pytest.mark.parametrize(
    ("kind", "environment", "mechanism", "said"),
    [
        ("alternatives", "alternatives = 1", "", "environment.alternatives: got 1"),
        (
            "alternatives",
            "scores = { a00 = [1, 2, nan] }",
            "",
            "environment.scores.a00: got [1, 2, NaN]; expected",
        ),
        (
            "alternatives",
            "scores = { a00 = [1, 2, 3] }",
            "",
            "no scores for a01, a02, a03, a04; expected a list",
        ),
        ("alternatives", "", "beta = 0", "mechanism.beta: got 0; expected a number > 0"),
        ("alternatives", "", "budget = -1", "mechanism.budget: got -1"),
        (
            "alternatives",
            "",
            "start = 300.0\ncap = 200.0",
            "mechanism.start: got 300.0; expected at most mechanism.cap = 200",
        ),
        ("alternatives", "", "cap = 1e6", ""),
        ("alternatives", "", 'rule = "rot"', 'mechanism.rule: got "rot"; expected add, mult, rem, dual'),
        ("alternatives", "", 'rule = "json:dumps"', "expected a class derived from"),
        ("alternatives", "", 'rule = "nowhere:Rule"', "mechanism.rule: 'nowhere:Rule'"),
        ("items", 'items = ["a", "b"]', "", "environment.capacities: 2 items have 2 places for 5 agents"),
        ("items", "", "beta = 1.0", "mechanism.beta: got 1.0; expected no such key without"),
        ("items", "", 'regulariser = "log"', "mechanism.beta: missing"),
        ("partners", 'side = ["b00"]', "", "environment.side: no agent b00 in the topology"),
        ("partners", "alone = { b00 = 1 }", "", "environment.alone: no agent b00 in the topology"),
    ],
)
def test_a_mistake_is_named_with_its_key_and_what_is_expected(tmp_path, kind, environment, mechanism, said):
    path = scenario(tmp_path, kind, environment, mechanism)
    if not said:
        load_scenario(path)
        return
    with pytest.raises(ScenarioError) as caught:
        load_scenario(path)
    assert said in str(caught.value)


def test_sums_that_do_not_fit_into_63_bits_are_refused():
    with pytest.raises(
        ScenarioError, match=r"mechanism.cap: got 1000000.0 for 31 agents .*; expected at most 270600"
    ):
        load_scenario("apex-voting-31", ["mechanism.cap=1000000.0"])


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("kind", NAMES)
def test_run_under_faults_equals_the_fault_free_run_and_passes_its_checks(tmp_path, kind):
    storm = """
[faults]
loss = 0.1
until = 2.0
event = [{ kind = "crash", at = 0.3, agents = ["a02"], down = 0.2 }]
[recovery]
restart = true
durable = "round"
"""
    calm = run(scenario(tmp_path, kind), lockstep=True, plot=False, out=tmp_path / "calm")
    rough = run(scenario(tmp_path, kind, more=storm), virtual=True, plot=False, out=tmp_path / "rough")
    assert calm.passed
    assert rough.passed
    assert (rough.allocation, rough.spent, rough.restarts) == (calm.allocation, calm.spent, 1)


def test_the_others_go_on_without_somebody_who_leaves(tmp_path):
    more = '[faults]\nevent = [{ kind = "leave", at = 0.2, agents = ["a02"] }]'
    result = run(scenario(tmp_path, "items", more=more), virtual=True, plot=False, out=tmp_path / "run")
    assert result.agents == 4
    assert result.passed
    assert all(len(row) == 5 for row in result.allocation.values())


@pytest.mark.extended("plays thousands of rounds; the core has an oracle for delta")
def test_recorded_figures_are_checked_and_replotted(tmp_path, monkeypatch):
    from vicinal.mechanisms.apex._experiments.reproduction import reproduction

    few = [ApexCase("delta", 5, 1000), ApexCase("equal-rows"), ApexCase("theorem5", 5, 1500, 3)]
    monkeypatch.setattr(reproduction, "list_cases", lambda seeds, quick: list(few))
    ApexReproduction().play(
        ReproduceOptions(tmp_path, None, quick=True, over=None, jobs=1, quiet=True, told=print)
    )
    claims, drawn = ApexReproduction().report(tmp_path, print)
    assert {claim.verdict for claim in claims} == {"same", "open"}
    assert sum(claim.verdict == "same" for claim in claims) == 3
    assert drawn[0].stat().st_size > 10_000
    assert len(json.loads((tmp_path / "measured.json").read_text())) == 3
