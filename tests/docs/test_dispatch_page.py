"""Hold the page on economic dispatch against cvxpy, and follow the refusals of a first dispatch."""

import cvxpy as cp
import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.docs.blocks import DOCS, blocks

LOCKSTEP = {"lockstep": True, "out": False}
RELAY = {"theta": 0, "sigma": 0}
WORKING_SET = {"name": "clearing", "prices": "working-set"}


@pytest.fixture(scope="module")
def page(tmp_path_factory):
    """Return the variables of the page's program."""
    names = {}
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("dispatch"))
        patch.setattr("vicinal.runner.api.save_run_plot", lambda *arguments: None)
        for block in blocks(DOCS / "mechanisms/dispatch.md"):
            if block.language == "python":
                exec(block.text, names)
    return names


def solve_with_angles(page):
    """Return the withdrawals and nodal prices of buses 1 to 6, by voltage angles instead of flow factors."""
    angles, coal, gas = cp.Variable(6), cp.Variable(), cp.Variable()
    drawn = cp.hstack([-coal, 40, 0, 30, 150, 60 - gas])
    arriving = [0] * 6
    constraints = [angles[0] == 0, coal >= 50, coal <= 300, gas >= 0, gas <= 150]
    for (a, b), reactance, rating in zip(page["lines"], page["reactances"], page["ratings"], strict=True):
        flow = (angles[a - 1] - angles[b - 1]) / reactance
        arriving[a - 1] -= flow
        arriving[b - 1] += flow
        constraints.append(cp.abs(flow) <= rating)
    balances = drawn == cp.hstack(arriving)
    cost = 0.02 * coal**2 + 20 * coal + 0.05 * gas**2 + 35 * gas
    cp.Problem(cp.Minimize(cost), [balances, *constraints]).solve(solver="CLARABEL")
    return drawn.value, balances.dual_value


@pytest.mark.extended("takes over a quarter of a second")
def test_the_dispatch_its_prices_and_its_bills_match_cvxpy(page):
    drawn, prices = solve_with_angles(page)
    result, buses = page["result"], range(1, 7)
    # The tolerance of 1e-6 bounds costs, so amounts and prices have only about half its digits.
    assert [result.allocation[bus][0] for bus in buses] == pytest.approx(drawn, abs=1e-2)
    assert page["prices"] == pytest.approx(prices, abs=1e-2)
    rent = prices @ drawn
    assert [result.taxes[bus] for bus in buses] == pytest.approx(prices * drawn - rent / 6, abs=0.5)
    assert (round(rent), round(result.limit_prices["line1"][0], 1)) == (2870, 28.7)
    assert not result.notices


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("mechanism", ["clearing", WORKING_SET], ids=["plain", "working set"])
def test_the_day_is_infeasible_without_shedding(page, mechanism):
    assert not page["plan"].notices
    day = {bus: [x for x in devices if x.get("linear") != 1000] for bus, devices in page["day"].items()}
    problem = {"utilities": day, "environment": page["environment"]}
    assert vicinal.run(page["grid"], mechanism, **problem, **LOCKSTEP).status == "infeasible"


@pytest.mark.processes
@pytest.mark.extended("starts six processes")
def test_processes_give_the_same_dispatch(page):
    result = vicinal.run(page["grid"], "clearing", **page["problem"], out=False)
    assert result.passed
    for field in ("allocation", "limit_prices", "taxes"):
        assert getattr(result, field) == getattr(page["result"], field)


@pytest.mark.extended("takes over a quarter of a second")
def test_a_slack_bus_gets_no_share_of_the_rent(page):
    limits = {"balance": {"equal": 0}}
    for name, row in zip(page["names"], page["factors"], strict=True):
        coefficients = dict(zip(page["grid"], row - row[0], strict=True))
        limits[name] = page["limits"][name] | {"coefficients": coefficients}
    problem = page["problem"] | {"environment": {"limits": limits}}
    result = vicinal.run(page["grid"], "clearing", **problem, **LOCKSTEP)
    drawn, prices = solve_with_angles(page)
    assert result.taxes[1] == pytest.approx(prices[0] * drawn[0], abs=0.5)
    assert result.taxes[3] == pytest.approx(-(prices @ drawn) / 5, abs=0.5)


@pytest.mark.extended("a published grid")
@pytest.mark.filterwarnings("ignore:the matrix subclass:PendingDeprecationWarning")
def test_the_page_s_limits_serve_a_published_grid_with_parallel_lines():
    """The IEEE reliability test system has parallel lines, several units at a bus and minimum outputs."""
    api = pytest.importorskip("pypower.api")
    case = api.case24_ieee_rts()
    case["branch"][:, 5] *= 0.6  # so that some lines are full
    lines = [(int(a), int(b)) for a, b in case["branch"][:, :2]]
    reactances = case["branch"][:, 3] * np.where(case["branch"][:, 8], case["branch"][:, 8], 1)
    names = {"np": np, "lines": lines, "grid": nx.Graph(lines), "reactances": reactances}
    names["ratings"] = case["branch"][:, 5]
    program = blocks(DOCS / "mechanisms/dispatch.md")[0].text
    exec(program[program.index("incidence =") :], names)
    assert len(names["limits"]) == 1 + len(lines) > 1 + len(set(lines))

    devices = {int(bus[0]): [{"device": "load", "power": bus[2]}] for bus in case["bus"]}
    for unit, cost in zip(case["gen"], case["gencost"], strict=True):
        bounds = {"low": unit[9], "high": unit[8]}
        devices[int(unit[0])].append(
            {"device": "generator", "quadratic": cost[4], "linear": cost[5], **bounds}
        )
    environment = {"limits": names["limits"]}
    result = vicinal.run(names["grid"], WORKING_SET, utilities=devices, environment=environment, **LOCKSTEP)
    reference = api.rundcopf(case, api.ppoption(VERBOSE=0, OUT_ALL=0))
    assert result.passed
    assert result.cost + case["gencost"][:, 6].sum() == pytest.approx(reference["f"], rel=1e-6)
    line_prices = np.ravel([result.limit_prices[name] for name in names["names"]])
    prices = result.limit_prices["balance"][0] + line_prices @ names["factors"]
    assert np.ptp(prices) > 1
    assert prices == pytest.approx([reference["bus"][bus - 1, 13] for bus in names["grid"]], abs=1e-2)


def test_a_bus_without_an_entry_becomes_a_relay():
    generators = {1: {"theta": -0.04, "sigma": 19}, 3: {"theta": -0.2, "sigma": 22}}
    graph, problem = nx.path_graph([1, 2, 3]), {"capacities": [-240], **LOCKSTEP}
    with pytest.raises(vicinal.ScenarioError, match=r"nothing for 2; .* a relay is .*floors.*ceilings"):
        vicinal.run(graph, "private-goods", utilities=generators, **problem)
    problem["environment"] = {"floors": {2: 0}, "ceilings": {2: 0}}
    result = vicinal.run(graph, "private-goods", utilities=generators | {2: RELAY}, **problem)
    # The marginal costs 19 + 0.08 * 206.25 and 22 + 0.4 * 33.75 are equal.
    assert [result.allocation[bus][0] for bus in graph] == pytest.approx([-206.25, 0, -33.75])


class TestAFunctionWithANegativeFloor:
    """Outputs of 170 and -70 meet the load of 100, at the marginal cost 23 of both units."""

    @staticmethod
    def dispatch(coal, pump, floor, load):
        bounds = {"floors": {"coal": 0, "pump": floor}, "ceilings": {"pump": floor + 160}, "at_most": False}
        problem = {"utilities": {"coal": coal, "pump": pump}, "capacities": [load], "environment": bounds}
        result = vicinal.run([("coal", "pump")], "private-goods", **problem, **LOCKSTEP)
        assert result.passed
        return [result.allocation[unit][0] for unit in ("coal", "pump")]

    @staticmethod
    def coal(p):
        return -0.05 * p * p - 6 * p

    @staticmethod
    def pump(p):
        return -0.05 * p * p - 30 * p

    def test_the_refusal_names_its_agent(self):
        with pytest.raises(
            vicinal.ScenarioError, match=r"agent pump has the floor -80.*from its floor.*theta"
        ):
            self.dispatch(self.coal, self.pump, -80, 100)

    def test_its_amount_can_count_from_the_floor(self):
        outputs = self.dispatch(self.coal, lambda above: self.pump(above - 80), 0, 100 + 80)
        assert outputs == pytest.approx([170, -70 + 80])

    def test_theta_and_sigma_allow_it(self):
        outputs = self.dispatch({"theta": -0.05, "sigma": -6}, {"theta": -0.05, "sigma": -30}, -80, 100)
        assert outputs == pytest.approx([170, -70])


@pytest.mark.extended("takes over a quarter of a second")
def test_clearing_takes_the_signed_factors_that_linear_refuses():
    factors = {"east": 1, "west": -1}
    utilities = {"east": lambda x: 60 * x - x * x, "west": lambda x: 20 * x - x * x}
    links = {"across": {"capacity": 10, "coefficients": factors}}
    links["feed"] = {"capacity": 90, "coefficients": dict.fromkeys(factors, 1)}
    edges = [("east", "west")]
    with pytest.raises(vicinal.ScenarioError, match=r"agent west: .* the mechanism clearing"):
        vicinal.run(edges, "linear", utilities=utilities, environment={"links": links}, **LOCKSTEP)
    x = cp.Variable(1)
    agents = {
        i: vicinal.program(x, cp.sum(x**2 - w * x), [x >= 0, x <= 90])
        for i, w in [("east", 60), ("west", 20)]
    }
    limits = {
        i: {"upper": link["capacity"], "coefficients": link["coefficients"]} for i, link in links.items()
    }
    result = vicinal.run(edges, "clearing", utilities=agents, environment={"limits": limits}, **LOCKSTEP)
    # Alone they would take 30 and 10. The price 10 moves each by 5, and fills the line.
    assert np.ravel(list(result.allocation.values())) == pytest.approx([25, 15], abs=1e-2)
