"""Agents that learn by different rules reach the equilibrium, and a run says when no rule is played."""

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.mechanisms.goods.literal import Literal, LiteralPublic
from tests.node.instances import Quadratics
from vicinal.interface import learning
from vicinal.topologies import load_scenario

optimize = pytest.importorskip("scipy.optimize")
RING = nx.cycle_graph(3)
QUADRATICS = {0: {"theta": -1, "sigma": 12}, 1: {"theta": -0.5, "sigma": 15}, 2: {"theta": -2, "sigma": 18}}
FUNCTIONS = {i: lambda x, u=u: u["theta"] * x * x + u["sigma"] * x for i, u in QUADRATICS.items()}
SHARES = [1.0, 5.0, 2.0]  # of 8 units, at which every marginal value is 10


def run(overrides, mechanism="private-goods", utilities=QUADRATICS, graph=RING, **options):
    if mechanism != "public-goods":
        options.setdefault("capacities", [8])
    if "virtual" not in options:
        options.setdefault("lockstep", True)
    return vicinal.run(graph, mechanism, utilities=utilities, overrides=overrides, **options)


def list_shares(result):
    return [x for (x,) in result.allocation.values()]


def solve_centrally(theta, sigma, *, is_public):
    if is_public:
        level = optimize.minimize_scalar(lambda x: -(theta * x * x + sigma * x).sum(), tol=1e-12).x
        return np.full(len(theta), level)
    return optimize.minimize(
        lambda x: -(theta * x * x + sigma * x).sum(),
        np.zeros(len(theta)),
        jac=lambda x: -(2 * theta * x + sigma),
        constraints={"type": "eq", "fun": lambda x: x.sum() - 8},
        tol=1e-14,
    ).x


def find_gain(contract, agent, messages):
    """Return the most that SciPy gains by changing one agent's message, under independent formulas."""
    profile, own = contract.read(messages), messages[agent]
    best = optimize.minimize(
        lambda m: -contract.utility_of(agent, m.reshape(own.shape), profile), own.ravel() + 1
    )
    return -best.fun - contract.utility(agent, profile)


@pytest.mark.extended("random problems")
@pytest.mark.parametrize("seed", range(9))
def test_any_mixture_reaches_the_optimum_and_no_other_message_gains(seed):
    rng = np.random.default_rng(seed)
    mechanism, count = ("private-goods", "public-goods", "summary")[seed % 3], int(rng.integers(3, 6))
    graph = nx.Graph((i, int(rng.integers(i))) for i in range(1, count))
    theta, sigma = -rng.uniform(0.5, 2, count), rng.uniform(5, 20, count)
    rules = rng.permutation(["cournot", "exponential", "k-period"] * 2)[:count].tolist()
    rules[0] = "k-period"
    utilities = {i: {"theta": theta[i], "sigma": sigma[i]} for i in graph}
    overrides = {"learning.agents": dict(enumerate(rules)), "learning.k": 3}
    if mechanism != "public-goods":
        overrides["environment.floor"] = "none"
    result = run(overrides, mechanism, utilities, graph)
    best = solve_centrally(theta, sigma, is_public=mechanism == "public-goods")
    assert result.passed
    # SciPy's solvers are accurate to about the square root of the rounding error.
    assert [result.allocation[i][0] for i in range(count)] == pytest.approx(best, abs=1e-6)
    if mechanism == "summary":  # its messages have another form, and its passing run has no such reference
        return
    agents = tuple(map(str, range(count)))
    problem = nx.relabel_nodes(graph, str).to_directed(), Quadratics(agents, theta[:, None], sigma[:, None])
    constants = result.parameters["xi"], result.parameters["delta"]
    is_private = mechanism == "private-goods"
    contract = Literal(*problem, [8], *constants) if is_private else LiteralPublic(*problem, *constants)
    messages = {str(i): np.array(message) for i, message in result.final_messages.items()}
    # A gain of about 0 also shows that the search, which starts elsewhere, finds the best message.
    assert [find_gain(contract, agent, messages) for agent in agents] == pytest.approx([0] * count, abs=1e-7)


def test_only_the_listed_agent_departs_from_the_common_rule():
    def list_third_demands(overrides):
        result = run({**overrides, "stopping.max_rounds": 3})
        return [message[0][0] for message in result.final_messages.values()]

    # The second messages answer the common opening, so the third are the first that depend on the rule.
    cournot, exponential = (list_third_demands({"learning.dynamics": x}) for x in ("cournot", "exponential"))
    mixed = list_third_demands({"learning.dynamics": "exponential", "learning.agents": {1: "cournot"}})
    assert mixed == [exponential[0], cournot[1], exponential[2]]
    assert all(a != b for a, b in zip(cournot, exponential, strict=True))


def test_four_rules_at_once_follow_the_demands_of_the_thesis_round_by_round():
    theta, sigma = np.array([-0.5, -0.75, -0.4, -0.6]), np.array([10, 14, 12, 16])
    xi, delta, rounds = 0.99, 15, 6
    # On a complete graph, an agent's proxies are xi times its own demand and its beliefs of the others'.
    history = [np.zeros((4, 5))]  # by round and agent: y, and then the proxies
    average = history[0]
    for _ in range(rounds - 1):
        beliefs = history[-1], (history[-1] + average) / 2, np.mean(history[-3:], 0), np.mean(history, 0)
        messages = np.zeros((4, 5))
        for i, belief in enumerate(beliefs):
            others = sum(belief[j, 1 + j] for j in range(4) if j != i) / xi
            price = (belief[int(i == 0), 1 + i] / xi + others) / delta  # (4.16), from its first neighbour
            demand = (price - sigma[i]) / (2 * theta[i]) + others / 3 - 8 / 4
            messages[i] = [demand, *(xi * (demand if j == i else belief[j, 0]) for j in range(4))]
        history.append(messages)
        average = (messages + average) / 2
    rules = dict(enumerate(["cournot", "exponential", "k-period", "fictitious"]))
    result = run(
        {"learning.agents": rules, "learning.k": 3, "stopping.max_rounds": rounds},
        {"name": "private-goods", "xi": xi, "delta": delta},
        {i: {"theta": theta[i], "sigma": sigma[i]} for i in rules},
        nx.complete_graph(4),
    )
    assert np.array(list(result.final_messages.values()))[:, :, 0] == pytest.approx(history[-1])


def test_with_eta_the_taxes_before_convergence_are_those_of_the_thesis():
    overrides = {"environment.eta": 25, "stopping.max_rounds": 2}
    result = run(overrides, {"name": "private-goods", "xi": 0.99, "delta": 5})
    theta, sigma = (np.array([[u[key]] for u in QUADRATICS.values()]) for key in ("theta", "sigma"))
    problem = nx.relabel_nodes(RING, str).to_directed(), Quadratics(("0", "1", "2"), theta, sigma)
    contract = Literal(*problem, [8], 0.99, 5)
    profile = contract.read({str(i): np.array(message) for i, message in result.final_messages.items()})
    assert contract.squares("0", profile) > 1  # so the weight of the penalty matters
    assert list(result.taxes.values()) == pytest.approx([contract.tax(i, profile) for i in "012"])


@pytest.mark.extended("many rounds")
def test_a_mixture_with_fictitious_play_approaches_the_optimum():
    rules = {"learning.agents": {0: "fictitious", 1: "exponential"}}
    runs = [run({**rules, "stopping.max_rounds": rounds}) for rounds in (40, 400)]
    early, late = (np.abs(np.subtract(list_shares(result), SHARES)).max() for result in runs)
    assert late < early / 5 < 0.1


@pytest.mark.parametrize("tolerance", [1e-6, 0.05])
def test_fictitious_play_without_a_limit_gets_a_notice(tolerance):
    loaded = load_scenario("star-9", {"learning.dynamics": "fictitious", "stopping.tolerance": tolerance})
    assert any("stopping.max_rounds" in notice for notice in loaded.notes)


def test_fictitious_play_that_every_agent_overrides_gets_no_notice():
    rules = {"learning.dynamics": "fictitious", "learning.agents": dict.fromkeys(RING, "exponential")}
    assert not run(rules).notices


@pytest.mark.extended("two runs")
def test_a_mixture_takes_any_nodes_and_gives_the_same_bits_in_virtual_time():
    nodes = [(0, 1), "New York", 7]
    problem = {
        "graph": nx.cycle_graph(nodes),
        "utilities": dict(zip(nodes, QUADRATICS.values(), strict=True)),
    }
    rules = {"learning.agents": {(0, 1): "exponential", "New York": "k-period"}, "learning.k": 2}
    result = run(rules, **problem)
    assert list_shares(result) == pytest.approx(SHARES)
    assert run(rules, **problem, virtual=True).allocation == result.allocation


def test_a_class_may_be_the_rule_of_the_others():
    name = "vicinal.interface.learning:Exponential"
    rules = {"learning.agents": {0: "k-period"}, "learning.k": 2}
    own, bundled = (run({"learning.dynamics": dynamics, **rules}) for dynamics in (name, "exponential"))
    assert own.allocation == bundled.allocation


@pytest.mark.parametrize(
    ("overrides", "problem", "message"),
    [
        ({"learning.agents": {3: "exponential"}}, {}, "learning.agents.3: no such agent"),
        ({"learning.agents": {1: "k-period"}}, {}, "learning.k: missing"),
        ({"learning.agents": {1: "exponential"}, "synchrony.mode": "free"}, {}, "learning.agents.1: "),
        ({"learning.agents": {1: "exponential"}}, {"utilities": FUNCTIONS}, "theta and sigma"),
        ({"learning.dynamics": "exponential"}, {"utilities": FUNCTIONS}, "theta and sigma"),
        (
            {"learning.dynamics": "exponential"},
            {"utilities": FUNCTIONS, "mechanism": "public-goods"},
            "theta and",
        ),
        ({"environment.floor": -10}, {"utilities": FUNCTIONS}, "theta and sigma"),
    ],
)
def test_a_refusal_names_the_key_or_the_way_out(overrides, problem, message):
    with pytest.raises(vicinal.ScenarioError, match=message):
        run(overrides, **problem)


def test_a_mechanism_cannot_ignore_the_rules_of_single_agents():
    with pytest.raises(ValueError, match=r"build\(rule, agent\)"):
        learning.build({"dynamics": "cournot", "agents": {"a": "exponential"}})


@pytest.mark.parametrize(
    ("overrides", "utilities", "remedy"),
    [({}, FUNCTIONS, "theta and sigma"), ({"environment.floor": 0}, QUADRATICS, '"best-response"')],
)
def test_a_stated_rule_that_the_price_search_replaces_gets_a_notice(overrides, utilities, remedy):
    assert not run(overrides, utilities=utilities).notices
    result = run({**overrides, "learning.dynamics": "cournot"}, utilities=utilities)
    (notice,) = result.notices
    assert remedy in notice
    assert result.passed


@pytest.mark.extended("stores a run")
def test_a_stored_run_does_not_count_as_stating_a_rule(tmp_path):
    run({"environment.floor": 0}, out=tmp_path / "run")
    assert not load_scenario(tmp_path / "run/resolved.json").notes


def want_three(x):
    return -((x - 3) ** 2) / 2


def want_three_of_each(x, y):
    return want_three(x) + want_three(y)


def share_between_two(utility, capacities, **environment):
    overrides = {f"environment.{key}": value for key, value in environment.items()}
    return run(overrides, utilities={0: utility, 1: utility}, graph=[(0, 1)], capacities=capacities)


@pytest.mark.parametrize(
    ("utility", "capacities", "remedy"),
    [(want_three, [100], '"at_most": True'), (want_three_of_each, [4, 100], "changes the taxes")],
)
def test_handing_out_more_than_is_wanted_gets_a_notice(utility, capacities, remedy):
    result = share_between_two(utility, capacities)
    (notice,) = result.notices
    assert result.passed
    assert result.allocation[0][-1] == pytest.approx(50)
    assert all(text in notice for text in ("-47", '"at_most": False', remedy))


@pytest.mark.parametrize(
    ("capacity", "environment", "amount"),
    [(100, {"at_most": False}, 50), (100, {"at_most": True}, 3), (6, {}, 3)],
)
def test_a_stated_at_most_or_a_price_of_zero_gets_no_notice(capacity, environment, amount):
    result = share_between_two(want_three, [capacity], **environment)
    assert list_shares(result) == pytest.approx([amount] * 2)
    assert not result.notices
