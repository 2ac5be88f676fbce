"""Test the trading post and maxmin with default settings. The tests cover fully used links, unequal needs per
link, scaled units, stall detection and the checks of results.
"""

import numpy as np
import pytest
from scipy.optimize import linprog

from tests.mechanisms.trading.links import play, scenario
from vicinal import run
from vicinal.mechanisms.testing import undetected_alterations
from vicinal.mechanisms.trading._protocol.price_rules import PredictedDemandPriceRule
from vicinal.runner._check.run_checks import verify_run_directory
from vicinal.topologies import ScenarioError, load_scenario

FULL = {"l1": 10.0, "l2": 5.0}, {"a1": ["l1", "l2"], "a2": ["l1"]}
JOBS = {"l1": 12.0, "l2": 24.0}, {"a1": {"l1": 1, "l2": 4}, "a2": {"l1": 4, "l2": 1}}
IDLE = {"l1": 10.0}, {"a1": ["l1"], "a2": ["l1"], "a3": []}


def solve(out, links, needs, name="trading-post", *, hosted=False, virtual=False, **mechanism):
    plain = {
        "topology": {"links": "hub"},
        "environment": {"kind": "bandwidth", "links": links, "needs": needs, "hosted": hosted},
        "mechanism": {"name": name, **mechanism},
        "stopping": {"max_rounds": 3000},
    }
    return run(plain, lockstep=not virtual, virtual=virtual, plot=False, out=out)


@pytest.mark.extended(but=["problem5-how5-expected5-0.6666666666666666"])
@pytest.mark.parametrize(
    ("problem", "how", "expected", "welfare"),
    [
        (FULL, {}, [5, 5], 5),
        (FULL, {"hosted": True, "rho": -10.0}, [5, 5], 5),
        (IDLE, {}, [5, 5, 0], 5),
        (IDLE, {"name": "maxmin"}, [5, 5, 0], 5),
        (JOBS, {"name": "maxmin", "virtual": True}, [4, 2], 2 / 3),
        (JOBS, {"name": "maxmin", "hosted": True}, [4, 2], 2 / 3),
        (JOBS, {"rho": -1.0, "virtual": True}, [4, 2], 8 / 3),
        (JOBS, {}, [5.6, 1.6], (5.6 * 1.6) ** 0.5),
    ],
)
def test_closed_forms_hold_in_every_unit(tmp_path, problem, how, expected, welfare):
    (links, needs), rounds = problem, []
    for unit in (1e-6, 1e9, 1.0):
        out = tmp_path / str(unit)
        result = solve(out, {j: s * unit for j, s in links.items()}, needs, **how)
        assert [result.allocation[i][0] / unit for i in needs] == pytest.approx(expected, rel=1e-5)
        assert result.passed
        assert not verify_run_directory(out).failed
        rounds.append(result.play_rounds)
    assert max(rounds) <= min(min(rounds) + 2, 100)
    loaded = load_scenario(out / "resolved.json")
    assert result.welfare == loaded.environment.welfare(loaded.game(), result.allocation)
    assert result.welfare == pytest.approx(welfare, rel=1e-5)


@pytest.mark.extended(but=["4"])
@pytest.mark.parametrize("seed", range(9))
def test_random_coefficients_meet_the_conditions_of_optimality(tmp_path, seed):
    rng, rho = np.random.default_rng(seed), (0.0, -2.0, 0.5)[seed % 3]
    supplies, matrix = rng.choice([5.0, 10.0, 20.0], 4), rng.choice([0.0, 0.0, 0.0, 1.0, 4.0], (5, 4))
    matrix[range(5), rng.integers(4, size=5)] += 1.0
    links = dict(zip("wxyz", supplies.tolist(), strict=True))
    needs = {f"a{i}": dict(zip(links, row, strict=True)) for i, row in enumerate(matrix.tolist())}

    traded = solve(tmp_path / "post", links, needs, rho=rho)
    jobs = np.array([traded.allocation[i][0] for i in needs])
    gradient = jobs ** (rho - 1.0)
    assert -linprog(-gradient, matrix.T, supplies).fun == pytest.approx(gradient @ jobs, rel=2e-6)
    assert traded.passed

    fair = solve(tmp_path / "fair", links, needs, "maxmin")
    used = np.array([fair.allocation[i] for i in needs]) * matrix / supplies
    shares, full = used.max(axis=1), np.isclose(used.sum(axis=0), 1.0, rtol=1e-12)
    largest = np.where(matrix > 0, shares[:, None], 0.0).max(axis=0)
    # Check max-min fairness. An agent's dominant share is the largest fraction that it uses of any link.
    # Every agent must use a full link on which no other user has a larger dominant share.
    assert ((matrix > 0) & full & (shares[:, None] >= largest - 1e-12)).any(axis=1).all()
    assert fair.passed


@pytest.mark.extended("takes over a second")
def test_oscillating_momentum_stalls_and_the_default_falls_back(tmp_path, monkeypatch):
    step = PredictedDemandPriceRule.next_price

    def oscillate(self, price, paid, wanted):
        if not self._momentum:
            return step(self, price, paid, wanted)
        self.memory = (0.0, self.memory[1] + 1.0)
        return 2.0 + float(np.sin(self.memory[1] * self._supply))

    monkeypatch.setattr(PredictedDemandPriceRule, "next_price", oscillate)
    ended, _ = play(scenario(tmp_path, "private", response="momentum"))
    assert {(r.satisfied, r.stalled) for r in ended.results.values()} == {
        (False, "values oscillate without converging")
    }
    ended, _ = play(scenario(tmp_path, "private"))
    assert all(r.satisfied and r.stalled is None for r in ended.results.values())
    assert ended.results["a2"].allocation == pytest.approx([9.0], rel=1e-5)


def test_a_long_plateau_is_no_stall(tmp_path):
    result = solve(tmp_path / "run", {"l1": 1.0, "l2": 1.00004}, {"a1": ["l1", "l2"], "a2": ["l1", "l2"]})
    assert 512 < result.play_rounds < 1000
    assert result.passed


def test_a_vanishing_amount_is_accepted_and_an_underflowing_one_refused(tmp_path):
    problem = {"l1": 1.0}, {"a1": {"l1": 1}, "a2": {"l1": 40}}
    result = solve(tmp_path / "run", *problem, rho=0.99, virtual=True)
    assert result.allocation["a2"][0] * 40.0**100 == pytest.approx(1.0)
    with pytest.raises(ScenarioError, match=r"mechanism\.rho: got 0\.995; expected .* to 0\.99,"):
        solve(tmp_path / "refused", *problem, rho=0.995)


@pytest.mark.parametrize("name", ["trading-post", "maxmin"])
def test_check_detects_every_altered_field(tmp_path, name):
    solve(tmp_path / "run", *JOBS, name)
    assert undetected_alterations(tmp_path / "run") == []


@pytest.mark.extended(but=["trading-post-missing-efficiency"])
@pytest.mark.parametrize(
    ("name", "number", "law"),
    [
        ("trading-post", "missing", "efficiency"),
        ("trading-post", "regret", "best-deviation"),
        ("trading-post", "overshoot", "feasibility"),
        ("trading-post", "budget", "budgets"),
        ("maxmin", "off", "efficiency"),
        ("maxmin", "gain", "best-deviation"),
        ("maxmin", "overshoot", "feasibility"),
    ],
)
def test_every_check_fails_beyond_its_limit(tmp_path, name, number, law):
    result = solve(tmp_path / "run", *JOBS, name)
    result.numbers[number] = 2e-6
    family = load_scenario(tmp_path / "run" / "resolved.json").family
    assert [line.name for line in family.checks(result) if line.verdict == "fail"] == [law]


@pytest.mark.extended(but=["a1-trading-links-10", "l1-maxmin-links-10"])
@pytest.mark.parametrize("name", ["trading-links-10", "maxmin-links-10"])
@pytest.mark.parametrize("leaver", ["a1", "l1"])
def test_check_passes_when_a_link_or_an_agent_is_left_alone(tmp_path, name, leaver):
    overrides = {
        "environment": {"kind": "bandwidth", "links": FULL[0], "needs": FULL[1]},
        "faults": {"event": [{"kind": "leave", "at": 0.001, "agents": [leaver]}]},
    }
    result = run(name, overrides=overrides, virtual=True, plot=False, out=tmp_path / "run")
    assert result.allocation["a2"] == pytest.approx([10.0 if leaver == "a1" else 0.0])
    assert not verify_run_directory(tmp_path / "run").failed
