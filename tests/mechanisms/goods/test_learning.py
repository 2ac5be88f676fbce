"""Test that the learning dynamics follow the formulas in the docstring of LearningSection, both on their
own and when agents use them in a game.
"""

import copy
import itertools
import math

import numpy as np
import pytest
from scipy.optimize import minimize_scalar

from tests.node.instances import DIRECTED, ETA, erdos_renyi, forms, in_neighbours, parts, routes, thesis, tree
from vicinal.interface import learning
from vicinal.interface.learning import OWN, Cournot, Exponential, KPeriod
from vicinal.interface.registry import block_of
from vicinal.mechanisms.game.play import ConvergenceTest, repeated_play
from vicinal.mechanisms.goods._protocol.agent import allocate
from vicinal.mechanisms.goods._protocol.private_contraction import BLOCK_NORM
from vicinal.mechanisms.goods._protocol.private_goods import PrivateGoods
from vicinal.mechanisms.goods._protocol.public_goods import PublicGoods
from vicinal.node.protocol import Heard
from vicinal.node.protocol.errors import Diverged
from vicinal.node.protocol.lockstep import run, run_block
from vicinal.node.utilities import LogCosh, Quadratic

OWN_CLASS = "tests.node.dynamics_of_a_user:Halfway"
RULES = {
    "cournot": "cournot",
    "k-period": {"dynamics": "k-period", "k": 3},
    "exponential": "exponential",
    "fictitious": "fictitious",
    "own": OWN_CLASS,
}


def expected_belief(name, heard):
    """Return the belief that the named dynamics should hold after the messages m_0, ..., m_n."""
    match name:
        case "cournot":
            return heard[-1]
        case "k-period":
            return sum(heard[-3:]) / len(heard[-3:])
        case "own":
            return sum(heard[-2:]) / len(heard[-2:])
        case "fictitious":
            return sum(heard) / len(heard)
        case "exponential":
            r = heard[0]
            for m in heard[1:]:
                r = m / 2 + r / 2
            return heard[-1] / 2 + r / 2


def messages(count, seed=0):
    rng = np.random.default_rng(seed)
    return [{j: rng.normal(0, 10, (4, 2)) for j in ("a", "b", OWN)} for _ in range(count)]


@pytest.mark.parametrize("name", RULES)
def test_beliefs_are_those_of_the_formula(name):
    dynamic, heard = learning.build(RULES[name]), messages(30)
    for n, said in enumerate(heard):
        beliefs = dynamic.update(said)
        assert sorted(beliefs) == sorted(said)
        for j in said:
            expected = expected_belief(name, [past[j] for past in heard[: n + 1]])
            np.testing.assert_allclose(beliefs[j], expected, rtol=0, atol=1e-13 * 100)


def test_the_exponential_rule_gives_the_newest_message_three_quarters():
    dynamic = Exponential()
    dynamic.update({"a": np.zeros((1, 1))})
    assert dynamic.update({"a": np.ones((1, 1))})["a"].item() == 0.75
    assert [dynamic.update({"a": np.zeros((1, 1))})["a"].item() for _ in range(3)] == [0.125, 0.0625, 0.03125]


@pytest.mark.parametrize("name", RULES)
def test_spread_is_the_distance_from_remembered_to_newest_message(name):
    dynamic, heard = learning.build(RULES[name]), messages(12)
    for n, said in enumerate(heard):
        dynamic.update(said)
        past = [one[OWN] for one in heard[: n + 1]]
        remembered = {
            "cournot": past[-1:],
            "k-period": past[-3:],
            "own": past[-2:],
            "fictitious": [sum(past) / len(past)],
            # Exponential dynamics remember a running average of past messages. Since belief = (average +
            # newest message) / 2, that average is 2 * belief - newest message.
            "exponential": [2 * expected_belief("exponential", past) - past[-1]],
        }[name]
        far = max(float(np.abs(m - past[-1]).max()) for m in remembered)
        assert dynamic.spread(OWN) == pytest.approx(far, rel=0, abs=1e-12)


@pytest.mark.parametrize("name", RULES)
def test_a_restored_dynamic_goes_on_bit_for_bit(name):
    heard = messages(12)
    whole = learning.build(RULES[name])
    for n, said in enumerate(heard):
        again = learning.build(RULES[name])
        again.restore(copy.deepcopy(whole.state()))
        beliefs = whole.update(said)
        resumed = again.update(said)
        assert all(beliefs[j].tobytes() == resumed[j].tobytes() for j in said), n
        assert whole.spread(OWN) == again.spread(OWN)


@pytest.mark.parametrize("name", RULES)
def test_saved_state_is_immutable_and_never_none(name):
    dynamic, kept = learning.build(RULES[name]), []
    for said in messages(8):
        dynamic.update(said)
        kept.append((dynamic.state(), copy.deepcopy(dynamic.state())))
    for state, then in kept:
        assert state is not None
        assert repr(state) == repr(then)


def test_a_window_of_one_is_cournot():
    one, other = KPeriod(1), Cournot()
    for said in messages(5):
        a, b = one.update(said), other.update(said)
        assert all(a[j].tobytes() == b[j].tobytes() for j in said)


# Construction -------------------------------------------------------------------------------------------


@pytest.mark.parametrize("k", [0, -1])
def test_a_window_without_rounds_is_refused(k):
    with pytest.raises(ValueError, match=f"k = {k} rounds; expected a whole number >= 1"):
        learning.build({"dynamics": "k-period", "k": k})


def test_a_window_that_is_left_out_is_refused():
    with pytest.raises(ValueError, match="k = 0"):
        learning.build("k-period")


def test_unknown_dynamics_are_named():
    with pytest.raises(ValueError, match="unknown learning dynamics 'rumour'; expected 'cournot'"):
        learning.build("rumour")


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("no.such.module:Thing", "No module named 'no'"),
        ("tests.node.dynamics_of_a_user:Nobody", "expected one of its names"),
        ("tests.node.dynamics_of_a_user:Forgetful", "has no method spread, restore; expected update"),
        ("tests.node.dynamics_of_a_user:Demanding", "making one raised TypeError: .*patience"),
    ],
)
def test_a_class_that_cannot_be_used_is_named_with_the_reason(name, text):
    with pytest.raises(ValueError, match=f"'{name}'.*{text}"):
        learning.build(name)


# Best response to the average and to the distribution ---------------------------------------------------


def expected_utility(contract, view_of, profiles, demand):
    """Return an agent's mean payoff from announcing this demand for one good, over several profiles of its
    neighbours' messages. The agent relays demands accurately, so it pays no penalty.
    """
    total = 0.0
    for said in profiles:
        view = view_of(said)
        message = contract.repeating(np.array([demand]), view)
        outcome = contract.outcome(message, view)
        total += contract.utility.value(outcome.allocation) - outcome.tax
    return total / len(profiles)


def best_demand(utility):
    """Return two demands of one agent that faces random profiles of its neighbours' messages. The first is
    its best response to the average profile, and the second maximises its mean payoff over the profiles.
    """
    graph = tree(7)
    contract = PrivateGoods(routes(graph)["n01"], in_neighbours(graph)["n01"], utility, [5.0], 0.9, 12.0)
    rng = np.random.default_rng(3)
    profiles = [{j: rng.normal(0, 12.0, (8, 1)) for j in in_neighbours(graph)["n01"]} for _ in range(3)]
    mean = {j: sum(p[j] for p in profiles) / len(profiles) for j in profiles[0]}
    to_average = float(contract.best_response(contract.view(mean))[0, 0])
    found = minimize_scalar(
        lambda y: -expected_utility(contract, contract.view, profiles, y),
        bracket=(to_average - 1.0, to_average + 1.0),
        options={"xtol": 1e-12},
    )
    return to_average, float(found.x)


def test_for_quadratic_utilities_the_average_is_the_exact_belief():
    to_average, to_all = best_demand(Quadratic(np.array([-0.7]), np.array([12.0])))
    # A numerical minimiser is accurate only to the square root of the function's precision.
    assert to_average == pytest.approx(to_all, rel=0, abs=1e-6)


def test_for_other_utilities_responding_to_the_average_is_a_different_rule():
    one = np.array([1.0])
    utility = LogCosh(0.3 * one, 3.0 * one, 8.0 * one, 4.0 * one, 3.0 * one)
    to_average, to_all = best_demand(utility)
    assert abs(to_average - to_all) > 1e-2


# In play ------------------------------------------------------------------------------------------------


def rules(mechanism, dynamics="cournot", tolerance=1e-4, goods=1, **more):
    shared = (
        {"capacities": [31.0, -4.0, 8.0][:goods]} if mechanism == "private-goods" else {"features": goods}
    )
    stopping = {"rule": "counters", "tolerance": tolerance, "scale": 1.0}
    if "max_rounds" in more:
        stopping["max_rounds"] = more.pop("max_rounds")
    return {
        "mechanism": mechanism,
        **shared,
        "eta": ETA,
        "parameters": "tuned",
        "learning": dynamics,
        "stopping": stopping,
        **more,
    }


def optimum(utilities, contract):
    if contract["mechanism"] == "private-goods":
        return utilities.optimum(contract["capacities"])[0]
    x, prices = utilities.public_optimum()
    return np.broadcast_to(x, prices.shape)


def errors(results, utilities, contract):
    x = optimum(utilities, contract)
    return [
        float(np.abs(np.array(results[i].allocation) - x[k]).max()) for k, i in enumerate(sorted(results))
    ]


def played(graph, utilities, contract, observe=None):
    all_parts = parts(graph, utilities, contract)
    return run({i: allocate(all_parts[i]) for i in sorted(graph)}, in_neighbours(graph), observe)


INSTANCES = {
    "tree": lambda goods: (tree(7), thesis(tree(7), 4, goods)),
    "directed": lambda goods: (DIRECTED, thesis(DIRECTED, 1, goods)),
    "interacting": lambda goods: (erdos_renyi(8, 0.4, 3), forms(erdos_renyi(8, 0.4, 3), 2, 2, 0.8, 3.0)),
}


@pytest.mark.extended(but=["tree-cournot-private-goods"])
@pytest.mark.parametrize("mechanism", ["private-goods", "public-goods"])
@pytest.mark.parametrize("name", [name for name in RULES if name != "fictitious"])
@pytest.mark.parametrize("instance", INSTANCES)
def test_every_dynamic_meets_the_tolerance(mechanism, name, instance):
    goods = 2 if instance == "interacting" else 1
    graph, utilities = INSTANCES[instance](goods)
    contract = rules(mechanism, RULES[name], goods=goods)
    got = played(graph, utilities, contract)
    assert max(errors(got.results, utilities, contract)) <= 1e-4
    first, *others = got.results.values()
    for fact in ("parameters", "bound", "norm", "guaranteed", "play_rounds", "diameter", "agents"):
        assert all(getattr(r, fact) == getattr(first, fact) for r in others)
    assert first.guaranteed
    assert all(r.satisfied for r in got.results.values())


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("mechanism", ["private-goods", "public-goods"])
def test_fictitious_play_converges_at_a_polynomial_rate(mechanism):
    graph, utilities = INSTANCES["tree"](1)
    far = []
    for limit in (30, 100, 300, 1000):
        contract = rules(mechanism, "fictitious", max_rounds=limit)
        far.append(max(errors(played(graph, utilities, contract).results, utilities, contract)))
    assert all(later < earlier for earlier, later in itertools.pairwise(far))
    assert far[-1] < far[0] / 2
    # For comparison, best response to the last round (Cournot) converges far faster than fictitious play.
    contract = rules(mechanism, max_rounds=300)
    assert max(errors(played(graph, utilities, contract).results, utilities, contract)) < 1e-3 * far[-2]


@pytest.mark.extended("takes over a quarter of a second")
def test_step_size_does_not_show_convergence_for_dynamics_with_memory():
    """In fictitious play the step size underestimates the error, while the residual bounds it correctly."""
    graph, utilities = INSTANCES["tree"](1)
    contract = rules("private-goods", "fictitious", tolerance=1e-3, max_rounds=400)
    said, recorded = [], []

    def observe(round_, says):
        # During play a message body is a pair: the game's message and the stopping rule's counters.
        if all("play" in say.kind for say in says.values()):
            said.append({i: say.body[0] for i, say in says.items()})
            recorded.append({i: say.record for i, say in says.items()})

    got = played(graph, utilities, contract, observe)
    # The allocation error is at most a constant times the residual, an agent's distance from its best
    # response. That constant is the tolerance (1e-3) divided by the residual at which agents stop.
    promise = 1e-3 / recorded[0]["n00"]["threshold"]
    step = max(float(np.abs(said[-1][i] - said[-2][i]).max()) for i in graph)
    residual = max(row["residual"] for row in recorded[-1].values())
    error = max(errors(got.results, utilities, contract))
    assert 3 * promise * step < error <= promise * residual
    assert not any(r.satisfied for r in got.results.values())


def play_of(contract, dynamic, heard, rest):
    """Feed scripted neighbour messages to one agent's ``repeated_play``, and return everything that the agent
    sends.
    """
    play = repeated_play(contract, dynamic, rest)
    return [next(play), *(play.send(Heard(said)) for said in heard)]


@pytest.mark.parametrize("name", RULES)
@pytest.mark.parametrize("kind", ["private", "public"])
def test_residual_is_that_of_the_message_just_sent(kind, name):
    graph = tree(7)
    route, near = routes(graph)["n01"], in_neighbours(graph)["n01"]
    utility = Quadratic(np.array([-0.7]), np.array([12.0]))
    contract = (
        PrivateGoods(route, near, utility, [5.0], 0.9, 12.0)
        if kind == "private"
        else PublicGoods(route, near, utility, 1, 0.9, 0.3)
    )
    rng = np.random.default_rng(1)
    heard = [{j: rng.normal(0, 5, (8, 1)) for j in near} for _ in range(9)]
    says = play_of(contract, learning.build(RULES[name]), heard, ConvergenceTest(1e-3, 1.0))
    for k, said in enumerate(heard):
        best = contract.best_response(contract.view(said))
        expected = float(np.abs(best - says[k].body).max())
        assert says[k + 1].record["residual"] == expected
        past = {j: [one[j] for one in heard[: k + 1]] for j in near}
        belief = {j: expected_belief(name, past[j]) for j in near}
        reply = contract.best_response(contract.view(belief))
        np.testing.assert_allclose(says[k + 1].body, reply, rtol=0, atol=1e-11)


@pytest.mark.parametrize("name", ["k-period", "exponential", "own"])
def test_agent_with_a_distant_remembered_message_has_not_converged(name):
    """Test that playing a best response is not enough for an agent to count as converged. The past messages
    that its learning dynamics remember must also be close to the newest ones.
    """
    graph = tree(7)
    route, near = routes(graph)["n01"], in_neighbours(graph)["n01"]
    contract = PrivateGoods(route, near, Quadratic(np.array([-0.7]), np.array([12.0])), [5.0], 0.9, 12.0)
    same = {j: np.full((8, 1), 2.0) for j in near}
    says = play_of(contract, learning.build(RULES[name]), [same] * 60, ConvergenceTest(1e-6, 1e-3))
    residuals = [say.record["residual"] for say in says[1:]]
    quiet = [say.report for say in says[1:]]
    # The neighbours' messages never change, so the agent's best response is constant. Only the agent's
    # initial message differs from it.
    assert residuals[0] > 1
    assert max(residuals[1:]) <= 1e-12
    first = quiet.index(True)
    assert all(quiet[first:])
    # The agent must not claim convergence while its learning dynamics still remember very different messages.
    # Each remembered message must differ from the newest by at most ``ConvergenceTest.reach`` / 2.
    assert first >= {"k-period": 3, "own": 2, "exponential": 10}[name]


def test_without_memory_convergence_depends_only_on_the_residual():
    graph = tree(7)
    route, near = routes(graph)["n01"], in_neighbours(graph)["n01"]
    contract = PrivateGoods(route, near, Quadratic(np.array([-0.7]), np.array([12.0])), [5.0], 0.9, 12.0)
    same = {j: np.full((8, 1), 2.0) for j in near}
    says = play_of(contract, Cournot(), [same] * 4, ConvergenceTest(1e-6, 1e-3))
    assert [say.report for say in says] == [False, False, True, True, True]


@pytest.mark.extended(but=["cournot"])
@pytest.mark.parametrize("name", RULES)
def test_play_resumes_from_every_snapshot(name):
    graph, utilities = INSTANCES["directed"](1)
    contract = rules("public-goods", RULES[name], tolerance=1e-2, max_rounds=25)
    all_parts, listens = parts(graph, utilities, contract), in_neighbours(graph)
    protocols = {i: allocate(all_parts[i]) for i in graph}
    now = {i: next(g) for i, g in protocols.items()}
    checked = 0
    for _ in range(200):
        for i in sorted(graph)[:3]:
            if now[i].snapshot is not None:
                again = next(allocate(all_parts[i], copy.deepcopy(now[i].snapshot)))
                assert repr((again.body, again.kind, again.report)) == repr(
                    (now[i].body, now[i].kind, now[i].report)
                )
                checked += 1
        later = {}
        for i in graph:
            try:
                later[i] = protocols[i].send(Heard({j: now[j].body for j in listens[i]}))
            except StopIteration:
                continue
        if not later:
            break
        now = later
    assert checked >= 60


def test_diverging_play_is_stopped_and_reported():
    graph = tree(7)
    contract = rules(
        "private-goods", parameters="explicit", xi=0.99, delta=0.2, unguaranteed=True, tolerance=1e-3
    )
    with pytest.raises(Diverged, match="the residual has grown to"):
        played(graph, thesis(graph, 1), contract)


@pytest.mark.extended("takes over a quarter of a second")
def test_unguaranteed_play_that_converges_stops_without_a_guarantee():
    graph, utilities = INSTANCES["tree"](1)
    contract = rules("private-goods", parameters="explicit", xi=0.8, delta=95.0, unguaranteed=True)
    facts = []

    def observe(round_, says):
        facts.extend(says[i].record for i in says if says[i].record and "threshold" in says[i].record)

    got = played(graph, utilities, contract, observe)
    first = next(iter(got.results.values()))
    assert first.bound > 1
    # Without a proved contraction bound, the stopping threshold assumes a contraction factor of 0.99.
    network = routes(graph)
    s = max(sum(0.8 ** -max(1, r.distance[j] - 1) for j in network if j != i) for i, r in network.items())
    for row in facts:
        assert row["threshold"] == pytest.approx(1e-4 * 0.01 / (1 + s / 6), rel=1e-9)
    assert not any(r.guaranteed for r in got.results.values())
    assert all(r.satisfied for r in got.results.values())
    # The result happens to be accurate for this problem, although no contraction bound guarantees it.
    assert max(errors(got.results, utilities, contract)) <= 1e-3


@pytest.mark.parametrize("mechanism", ["private-goods", "public-goods"])
def test_block_norm_divides_the_threshold_by_the_root_of_the_dimension(mechanism):
    """Test that agents use a stricter stopping threshold when errors are measured in the Euclidean norm over
    goods.

    With K goods the threshold is divided by sqrt(K), because an error of r in each good has the norm sqrt(K)
    r.
    """
    graph = erdos_renyi(8, 0.4, 3)
    n, rows = len(graph), []

    def observe(round_, says):
        rows.extend(says[i].record for i in says if says[i].record and "threshold" in says[i].record)

    contract = rules(mechanism, goods=3, max_rounds=1)
    got = played(graph, forms(graph, 2, 3, 0.8, 3.0), contract, observe)
    first = next(iter(got.results.values()))
    assert first.norm == BLOCK_NORM
    xi = first.parameters["xi"]
    network = routes(graph)
    s = max(sum(xi ** -max(1, r.distance[j] - 1) for j in network if j != i) for i, r in network.items())
    amplification = 1 + s / (n - 1) if mechanism == "private-goods" else (1 + s) / n
    expected = 1e-4 * (1 - first.bound) / amplification / math.sqrt(3)
    assert len(rows) == n
    for row in rows:
        assert row["threshold"] == pytest.approx(expected, rel=1e-9)


def test_utility_with_the_wrong_number_of_goods_is_refused_at_once():
    graph = tree(7)
    contract = rules("public-goods", goods=2)
    part = parts(graph, thesis(graph, 1), contract)["n00"]
    with pytest.raises(ValueError, match="agent n00: utility of 1 good, expected 2"):
        next(allocate(part))


# Round counts on the thesis' instances -------------------------------------------------------------------


class ToleranceReached(Exception):
    """Raised with the round number to end a run whose messages are within the tolerance of the
    equilibrium.
    """


def rounds_to(graph, seed, dynamics, tolerance=1e-5):
    """Count the rounds until the messages are within ``tolerance`` of the equilibrium in the 2-norm. The
    run has a one-dimensional public good and uses the parameters from the convergence proof.
    """
    utilities = thesis(graph, seed)
    contract = rules("public-goods", dynamics, 1e-12, parameters="proof", max_rounds=2000)
    x, prices = utilities.public_optimum()
    network, agents = routes(graph), sorted(graph)
    started, nash = [], {}

    def observe(round_, spoken):
        if "play" not in spoken.kind:
            return
        says = spoken.says
        if not started:
            started.append(round_)
            xi, delta = (says[agents[0]].record[fact] for fact in ("xi", "delta"))
            y = x + prices / (delta * len(agents))
            for i in agents:
                hops = np.array([[max(1, network[i].distance[r])] for r in agents], dtype=float)
                nash[i] = np.vstack([y[agents.index(i)], xi**hops * y])
        off = math.sqrt(sum(float(np.square(says[i].body[0] - nash[i]).sum()) for i in agents))
        if off <= tolerance:
            raise ToleranceReached(round_ - started[0])

    with pytest.raises(ToleranceReached) as arrived:
        run_block(block_of(parts(graph, utilities, contract)), observe)
    return arrived.value.args[0]


MEDIANS = {
    ("tree", "cournot"): 150,
    ("tree", "exponential"): 230,
    ("er", "cournot"): 54,
    ("er", "exponential"): 87,
}


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    ("name", "dynamic"),
    [pytest.param(*case, marks=[pytest.mark.slow] if case[0] == "tree" else []) for case in MEDIANS],
)
def test_median_rounds_of_public_goods_are_those_of_the_spec(name, dynamic):
    graph = [tree(31) if name == "tree" else erdos_renyi(31, 0.3, seed) for seed in range(5)]
    counts = [rounds_to(graph[seed], seed, dynamic) for seed in range(5)]
    assert sorted(counts)[2] == MEDIANS[name, dynamic]


@pytest.mark.extended("takes over a quarter of a second")
def test_mean_of_the_last_ten_takes_as_long_as_in_the_spec_on_the_instance_of_the_median():
    assert rounds_to(erdos_renyi(31, 0.3, 1), 1, {"dynamics": "k-period", "k": 10}) == 298
