"""Test fair sharing with a user's function f in v - eps f(v)."""

import itertools
import math
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.mechanisms import FairSharing
from vicinal.topologies._python_api.from_python import scenario_from_arguments

optimize = pytest.importorskip("scipy.optimize")
RULES = {"types": {0: [1, 2], 1: [1, 2]}, "valuation": "corn", "capacity": 1, "eps": 0.3}
FUNCTIONS = {
    "entropy": lambda v: v * math.log(v),
    "cube": lambda v: v**3 / 3,
    "exponential": lambda v: math.exp(v) - 1,
    "logarithm": lambda v: -math.log(v),
}


def run(mechanism=FairSharing, private=(2, 1), **rules):
    graph, inputs = nx.path_graph(len(private)), dict(enumerate(private))
    return vicinal.run(graph, mechanism, private=inputs, rules=RULES | rules, lockstep=True)


def corn(x, theta):
    return theta * x * (2 - x)


def solve_centrally(types, eps, f):
    """Return the two shares of one unit that maximise the sum of v - eps f(v)."""

    def loss(x):
        return sum(eps * f(v) - v for v in (corn(x, types[0]), corn(1 - x, types[1])))

    x = optimize.minimize_scalar(loss, bounds=(0, 1), method="bounded", options={"xatol": 1e-12}).x
    return [x, 1 - x]


@pytest.fixture
def one_table(monkeypatch):
    """Solve for the shares and taxes once for each set of rules, and not again in each agent and judge."""
    tabulate, tables = FairSharing._tabulate_shares_and_taxes, {}

    def look_up(self, agents):
        key = repr((list(agents), self.types, self.eps, self._path_of_f is None))
        if key not in tables:
            tables[key] = tabulate(self, agents)
        return tables[key]

    monkeypatch.setattr(FairSharing, "_tabulate_shares_and_taxes", look_up)


@pytest.mark.extended("a run for each profile of types")
@pytest.mark.usefixtures("one_table")
@pytest.mark.parametrize(
    ("seed", "name", "incentives"),
    [
        (0, "entropy", "dominant"),
        (1, "cube", "bayesian"),
        (2, "exponential", "dominant"),
        (3, "logarithm", "bayesian"),
    ],
)
def test_shares_are_optimal_and_no_false_report_gains(seed, name, incentives):
    rng = np.random.default_rng(seed)
    types = {i: [rng.uniform(0.6, 1), rng.uniform(1.3, 1.8)] for i in (0, 1)}
    eps, f, prior = rng.uniform(0.05, 0.15), FUNCTIONS[name], [0.3, 0.7]
    rules = {"types": types, "priors": {0: prior, 1: prior}, "eps": eps, "f": f, "incentives": incentives}
    shares, taxes = np.zeros((2, 2, 2, 2))  # by agent, its own report and the other's
    for a, b in itertools.product((0, 1), repeat=2):
        profile = types[0][a], types[1][b]
        result = run(private=profile, **rules)
        assert result.passed
        (shares[0, a, b],), (shares[1, b, a],) = result.allocation.values()
        taxes[0, a, b], taxes[1, b, a] = result.payment.values()
        # SciPy's search is accurate to about the square root of the rounding error.
        assert [shares[0, a, b], shares[1, b, a]] == pytest.approx(solve_centrally(profile, eps, f), abs=1e-6)
    for agent, true in itertools.product((0, 1), repeat=2):
        payoffs = corn(shares[agent], types[agent][true]) - taxes[agent]
        gains = payoffs[1 - true] - payoffs[true]
        assert (gains @ prior if incentives == "bayesian" else gains.max()) < 1e-7
    if incentives == "bayesian":
        assert np.abs(taxes[0] + taxes[1].T).max() < 1e-7


@pytest.mark.extended("takes over a quarter of a second")
def test_the_optimum_may_lie_at_a_kink():
    # Value beyond 1.6 counts for nothing, so the high type gets just that: 2 x (2 - x) = 1.6.
    result = run(private=(2, 1), types={0: [2], 1: [1]}, eps=1, f=lambda v: max(v - 1.6, 0))
    assert result.allocation[0] == pytest.approx([1 - math.sqrt(0.2)], abs=1e-4)  # within the secant's step


@pytest.mark.extended("two runs")
@pytest.mark.usefixtures("one_table")
def test_the_square_is_the_default_also_with_a_cost():
    rules = {"valuation": "grid", "capacity": None, "cost": 0.3, "eps": 0.05}
    stated, default = run(f=lambda v: v * v, **rules), run(**rules)
    assert stated.allocation[0] == pytest.approx(default.allocation[0], abs=1e-9)
    assert stated.payment == pytest.approx(default.payment, abs=1e-9)


@pytest.mark.parametrize(
    ("f", "message"), [(math.sqrt, "not convex"), (lambda v: -math.log(1 - v), "raised ValueError")]
)
def test_a_concave_or_undefined_f_is_refused(f, message):
    with pytest.raises(vicinal.ScenarioError, match=f"mechanism.f: .*{message}"):
        run(f=lambda v: f(v))


def test_an_absent_f_is_neither_stored_nor_sent():
    loaded = scenario_from_arguments(
        [(0, 1)], agent=FairSharing, private={0: 2, 1: 1}, rules=RULES | {"eps": 0}
    )
    keys = {"types", "priors", "minimums", "valuation", "eps", "cost", "capacity", "incentives"}
    assert set(loaded.rules["parameters"]) == keys
    assert set(loaded.spec.mechanism.model_dump()) == {"name", *keys}


class WithKey(FairSharing):
    f: float = 1.0


class WithMethod(FairSharing):
    def f(self, v):
        return v**3


@pytest.mark.extended("three runs")
def test_a_subclass_keeps_its_own_meaning_of_f():
    usual = run(eps=0.1).allocation
    assert run(WithKey, eps=0.1, f=2.0).allocation == usual
    result = run(WithMethod, eps=0.1)
    assert result.allocation == usual
    assert any("method f" in notice for notice in result.notices)


@pytest.mark.extended("a sweep")
def test_a_sweep_varies_f(tmp_path):
    rules = RULES | {"types": {0: [2], 1: [1]}, "eps": 0.1}
    functions = [FUNCTIONS["entropy"], FUNCTIONS["cube"]]
    options = {"lockstep": True, "library": "pyarrow", "out": tmp_path / "out"}
    table = vicinal.sweep(
        [(0, 1)], FairSharing, grid={"rules.f": functions}, private={0: 2, 1: 1}, rules=rules, **options
    )
    best = [sum(map(corn, solve_centrally((2, 1), 0.1, f), (2, 1))) for f in functions]
    assert table["welfare"].to_pylist() == pytest.approx(best)


SCENARIO = """
topology.edges = [["a", "b"]]
environment.values = { a = 2.0, b = 1.0 }

[mechanism]
name = "vicinal.mechanisms:FairSharing"
types = { a = [1.0, 2.0], b = [1.0, 2.0] }
valuation = "corn"
capacity = 1.0
eps = 0.3
f = "own_fairness:entropy"
"""


@pytest.mark.processes
@pytest.mark.extended("real processes")
def test_f_from_a_file_runs_in_processes_and_is_checked(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("own_fairness.py").write_text("import math\n\ndef entropy(v):\n    return v * math.log(v)\n")
    Path("fair.toml").write_text(SCENARIO)
    result = vicinal.run("fair.toml", out="run", plot=False)
    shares = [x for (x,) in result.allocation.values()]
    assert shares == pytest.approx(solve_centrally((2, 1), 0.3, FUNCTIONS["entropy"]), abs=1e-6)
    assert main(["check", "run"]) == 0
