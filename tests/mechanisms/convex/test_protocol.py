"""Test the protocol of agents whose preferences are convex programs: its messages, and numerically
difficult cases of its search for clearing prices.
"""

import numpy as np
import pytest
from threadpoolctl import threadpool_limits

import vicinal
from tests.mechanisms.convex import instances
from tests.mechanisms.convex.reference import solve_centrally
from tests.mechanisms.convex.test_clearing import CAR, STREET, UPPER, both_rules, run
from vicinal.broker import codec
from vicinal.interface.registry import block_of, protocol_of
from vicinal.mechanisms.convex._protocol import agent, newton
from vicinal.node.protocol import lockstep
from vicinal.topologies._python_api.from_python import scenario_from_arguments


def trace(loaded, *, together=True):
    """Return the results, and every agent's encoded message and measurements in every round."""
    rounds = []

    def observe(round_, messages):
        says = messages.says.items()
        rounds.append(
            {i: (codec.pack((s.kind, s.body, dict(s.to))), s.record, i in messages.private) for i, s in says}
        )

    protocol = protocol_of if together else lambda config, resume: protocol_of(config)
    return lockstep.run_block(block_of(loaded.game().parts("test"), protocol), observe).results, rounds


@pytest.mark.extended(but=["overflow"])
@pytest.mark.parametrize(
    ("source", "overrides"),
    [
        (instances.scenario(instances.feeder(10, 6)), {}),
        (instances.scenario(instances.fleet(7, 6), "admm"), {}),
        (STREET, {UPPER: [5, 5, 20]}),
        (STREET, {UPPER: 1e300}),
    ],
    ids=["newton", "admm", "infeasible", "overflow"],
)
def test_agents_stepped_together_send_the_bits_of_separate_agents(source, overrides):
    loaded = scenario_from_arguments(source, overrides=overrides)
    assert trace(loaded) == trace(loaded, together=False)


@pytest.mark.extended("starts another program")
def test_processes_give_the_bits_of_lockstep_whatever_the_number_of_blas_threads():
    environment = instances.feeder(2, 36, room=3.0)
    with threadpool_limits(2):
        expected = run(instances.scenario(environment))
    result = vicinal.run(instances.scenario(environment), plot=False)
    assert (result.mode, result.status) == ("processes", "optimal")
    assert (result.allocation, result.taxes, result.messages) == (
        expected.allocation,
        expected.taxes,
        expected.messages,
    )


@pytest.mark.extended("takes over a quarter of a second")
def test_steps_do_not_grow_with_the_number_of_agents():
    environment, steps = instances.fleet(8), []
    for copies in (1, 5):
        agents = {f"{i}-{k}": own for i, own in environment["agents"].items() for k in range(copies)}
        upper = [copies * bound for bound in environment["limits"]["transformer"]["upper"]]
        result = run(
            instances.scenario(environment | {"agents": agents, "limits": {"all": {"upper": upper}}})
        )
        assert result.passed
        steps.append(result.steps)
    assert steps[0] == steps[1]


def test_the_largest_bid_that_newton_accepts_fits_into_a_message():
    def problem(periods):
        environment = instances.fleet(2, periods) | {"limits": {f"l{k}": {"upper": 9} for k in range(7)}}
        return scenario_from_arguments(instances.scenario(environment, stopping={"max_rounds": 1}))

    assert [problem(periods).private["ev00"]["rule"] for periods in (95, 96)] == ["newton", "admm"]
    longest = max(len(sent[0]) for round_ in trace(problem(95))[1] for sent in round_.values())
    assert 0.95 * codec.SIZE_LIMIT < longest < codec.SIZE_LIMIT - 1024


@both_rules
def test_agents_agree_although_their_arithmetic_differs(rule, monkeypatch):
    """Imitate different processors by adding rounding errors to every solution of a linear system."""
    solve, rng = np.linalg.solve, np.random.default_rng(0)
    monkeypatch.setattr(np.linalg, "solve", lambda a, b: solve(a, b) * (1 + 1e-15 * rng.normal(size=b.shape)))
    results, _ = trace(scenario_from_arguments(STREET, overrides={"mechanism.prices": rule}), together=False)
    assert {(own.status, own.price) for own in results.values()} == {("optimal", results["car"].price)}


def test_only_its_parent_sees_the_use_of_a_leaf():
    configs, sent = scenario_from_arguments(STREET).game().parts("test"), []
    protocols = {i: agent.clearing(config) for i, config in configs.items()}
    in_neighbours = {i: config.in_neighbours for i, config in configs.items()}
    results = lockstep.run(protocols, in_neighbours, lambda round_, says: sent.append(says["van"])).results
    waves = [say for say in sent if say.kind == "wave"]
    assert all(say.body is None and set(say.to) <= {"house"} for say in waves)
    # The last wave looks for prices that are not unique. The one before it carries the final bid.
    ratio = [say.to["house"] for say in waves if say.to][-2][:3] / results["van"].allocation
    assert ratio == pytest.approx(ratio[0])


def test_an_agent_rejects_a_schedule_that_the_root_wrongly_calls_optimal(monkeypatch):
    clear_bids = newton._InteriorPoint._solve_price_changes

    def hide_gap(self, sums):
        load, totals, move = clear_bids(self, sums)
        totals[1] -= 1e3
        return [load, totals, move]

    monkeypatch.setattr(newton._InteriorPoint, "_solve_price_changes", hide_gap)
    result = run()
    assert (result.status, result.passed) == ("stalled", False)
    assert "is not its best at the final prices" in result.stalled


@pytest.mark.extended(but=["opposed-inequalities-newton"])
@both_rules
@pytest.mark.parametrize(
    "device",
    [
        {"device": "generator", "low": [1, 0, 2], "high": [1, 5, 2], "linear": 0.25},
        {"device": "generator", "high": 5, "linear": [0.1, 0.3, 0.1], "ramp": 0},
        {"device": "generator", "high": 5, "linear": 1e6},
        {"device": "battery", "capacity": 3, "power": 1, "start": 0, "end": 3},
        {"device": "battery", "capacity": 0, "power": 0, "start": 0},
    ],
    ids=["equal-bounds", "opposed-inequalities", "dear", "no-interior", "redundant-equations"],
)
def test_degenerate_devices(rule, device):
    loaded = scenario_from_arguments(STREET, overrides={CAR: device, "mechanism.prices": rule})
    result = run(loaded)
    assert result.verdict == "kept"
    best = solve_centrally(loaded.spec.environment.model_dump(exclude_none=True))
    assert abs(result.cost - best) <= 1e-6 * result.turnover


def test_prices_are_fixed_up_to_a_constant_if_capacity_equals_need():
    prices = run(STREET, {UPPER: 9.0}).limit_prices["transformer"]
    assert np.diff(prices) == pytest.approx([0.2, -0.1], abs=1e-4)


def test_watts_take_the_same_steps_as_kilowatts():
    environment = instances.feeder(5, 6, room=2.0)
    first, second = (run(instances.scenario(instances.in_units(environment, k, 1))) for k in (1, 1e3))
    assert (second.verdict, second.steps) == ("kept", first.steps)
    assert second.optimal_cost == pytest.approx(first.optimal_cost, rel=1e-8)
