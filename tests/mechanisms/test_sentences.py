"""Hold what the reports of fair sharing, games, APEX and trading assert against brute force."""

import itertools
import math
import random
from functools import cache

import networkx as nx
import numpy as np
import pytest
from scipy.optimize import linprog

import vicinal
from vicinal._results.judge.run_loading import load_recorded_run
from vicinal._show.plain_checks import list_plain_checks
from vicinal.mechanisms import FairSharing
from vicinal.mechanisms.apex._protocol.fixed_point import UNIT
from vicinal.mechanisms.dynamic._protocol.backward_recursion import split_player_arrays
from vicinal.mechanisms.dynamic._protocol.solver import cached_solver
from vicinal.topologies._python_api.from_python import scenario_from_arguments

pytestmark = pytest.mark.extended("runs each problem under every misreport")
each_seed = pytest.mark.parametrize("seed", range(2))
PATH = nx.path_graph("abc")
HUB = {"topology": {"links": "hub"}}
BEST_REPLY = "no agent has a better reply to the others"


def run(graph, mechanism, out=False, **problem):
    result = vicinal.run(graph, mechanism, **problem, lockstep=True, out=out, plot=False)
    assert result, result.verdict
    return result


def read_sentences(result):
    return {check.name: check.reason for check in list_plain_checks(result) if check.verdict == "pass"}


@each_seed
@pytest.mark.parametrize(
    "mechanism",
    [
        {"name": "fair", "eps": 0.002},
        {"name": "clarke"},
        {"name": "peak-price"},
        *(
            {"name": "fair-bayesian", "eps": 0.002, "taxes": x}
            for x in ("balanced", "unique", "least", "most")
        ),
    ],
    ids=lambda mechanism: mechanism.get("taxes", mechanism["name"]),
)
def test_fair_sharing(mechanism, seed):
    rng = random.Random(seed)
    low, chance, cost = rng.uniform(2, 4), rng.uniform(0.2, 0.8), rng.uniform(0.1, 0.5)
    types, prior = [low, low * rng.uniform(1.2, 2)], [chance, 1 - chance]
    environment = {"valuation": "grid", "types": types, "prior": prior, "cost": cost}

    @cache
    def play(kinds):
        values = {i: types[k] for i, k in zip(PATH, kinds, strict=True)}
        return run(PATH, mechanism, environment=environment | {"values": values})

    def value(kind, x):
        x = np.minimum(x, 2 * types[kind])
        return types[kind] * x - x**2 / 4

    def payoff(kind, reports):
        return value(kind, play(reports).allocation["a"][0]) - play(reports).taxes["a"]

    def gain(kind, others):
        return payoff(kind, (1 - kind, *others)) - payoff(kind, (kind, *others))

    for kinds in itertools.product((0, 1), repeat=3):
        result, kind = play(kinds), kinds[0]
        sentences = read_sentences(result)
        if sentences["best-deviation"] == BEST_REPLY:
            assert gain(kind, kinds[1:]) < 1e-8
        pairs = itertools.product((0, 1), repeat=2)
        assert sum(prior[j] * prior[k] * gain(kind, (j, k)) for j, k in pairs) < 1e-8
        if "individual-rationality" in sentences:
            assert payoff(kind, kinds) > -1e-8
        if "taxes" in sentences:
            assert sum(result.taxes.values()) == pytest.approx(0, abs=1e-8)
        grid = np.meshgrid(*[np.linspace(0, 12, 61)] * 3, sparse=True)
        values = list(map(value, kinds, grid))
        assert (sum(values) - cost * sum(grid) ** 2).max() < result.optimal_welfare + 1e-8
        if "efficiency" in sentences:
            assert result.welfare == pytest.approx(result.optimal_welfare)
        if mechanism["name"] != "peak-price":
            eps, shares = mechanism.get("eps", 0), [x for (x,) in result.allocation.values()]
            reached = sum(v - eps * v**2 for v in map(value, kinds, shares)) - cost * sum(shares) ** 2
            assert (sum(v - eps * v**2 for v in values) - cost * sum(grid) ** 2).max() < reached + 1e-8


@each_seed
@pytest.mark.parametrize("stages", [1, 2])
def test_dynamic_games(stages, seed):
    rng = np.random.default_rng(seed)
    rewards, priors = rng.integers(0, 6, (2, 2, 2, 2, 2)), rng.choice([0.25, 0.5, 0.75], 2)
    players = {
        name: {"types": ["s", "t"], "prior": [p, 1 - p], "actions": ["x", "y"], "rewards": table.tolist()}
        for name, p, table in zip("ab", priors.tolist(), rewards, strict=True)
    }
    game = {"kind": "typed-game", "players": players, "order": ["a", "b"], "stages": stages, "delta": 0.9}
    result = run([("a", "b")], "dynamic-game", environment=game)
    loaded = scenario_from_arguments([("a", "b")], agent="dynamic-game", environment=game)
    policy = cached_solver(loaded.rules, ("a", "b")).solve_policy()

    def expect(me, kind, weights, beliefs, history, deviates):
        """Return a type's payoff from here on, where ``weights`` are the chances of the other's types."""
        if len(history) == stages:
            return 0.0
        flat, _ = policy.action_probabilities(len(history), beliefs, history)
        chances = tuple(array[:, :, 0] for array in split_player_arrays(policy.game, flat[None]))
        payoffs = np.zeros(2)
        for actions in itertools.product((0, 1), repeat=2):
            reached = weights * chances[1 - me][:, actions[1 - me]]
            by_type = np.take(rewards[me], kind, axis=me)[(slice(None), *actions)]
            after = (*history, actions)
            later = expect(me, kind, reached, policy.beliefs_after(beliefs, chances, after), after, deviates)
            payoffs[actions[me]] += reached @ by_type + 0.9 * later
        return payoffs.max() if deviates else payoffs @ chances[me][kind]

    assert "best-deviation" in read_sentences(result)
    for me, kind in itertools.product((0, 1), repeat=2):
        start = me, kind, np.array([priors[1 - me], 1 - priors[1 - me]]), policy.game.prior, ()
        assert expect(*start, False) == pytest.approx(result.expected_payoffs["ab"[me]]["st"[kind]], abs=1e-5)
        assert expect(*start, True) < expect(*start, False) + 1e-5
    assert result.welfare <= result.optimal_welfare + 1e-9


def draw_scores(seed, outcomes):
    rng = random.Random(seed)
    scores = {i: rng.sample(range(6), outcomes) for i in "abcd"}
    return scores | {"d": scores["a"]}


def scale(scores):
    return (np.array(scores) - min(scores)) / np.ptp(scores)


@each_seed
@pytest.mark.parametrize("rule", [{"rounds": 200}, {"rule": "total"}], ids=["bids", "total"])
@pytest.mark.parametrize("name", ["apex-voting", "apex-allocation"])
def test_apex(name, rule, seed):
    scores, names = draw_scores(seed, 4), list("wxyz")
    is_vote = name == "apex-voting"
    environment = {"alternatives" if is_vote else "items": names, "scores": scores}
    result = run(nx.path_graph("abcd"), {"name": name, **rule}, environment=environment)
    utilities = np.array([row if "rule" in rule else scale(row) for row in scores.values()])
    outcomes = [[k] * 4 for k in range(4)] if is_vote else itertools.permutations(range(4))
    best = max(utilities[range(4), list(outcome)].sum() for outcome in outcomes)
    chances = np.array(list(result.allocation.values()))
    assert (result.optimal_welfare, result.welfare) == pytest.approx((best, (chances * utilities).sum()))
    assert chances.min() >= 0
    assert chances.sum(axis=1) == pytest.approx([1] * 4)
    if "efficiency" in read_sentences(result):
        assert result.welfare == pytest.approx(best)
    if "equal-treatment" in read_sentences(result):
        assert chances[0] == pytest.approx(chances[3], abs=1e-6)
    if "rule" not in rule:
        assert max(result.spent.values()) <= 200 * (1 + 1e-9)


@each_seed
def test_a_matching_by_total_scores_is_the_best_of_all(seed):
    rng = random.Random(seed)
    scores = {i: rng.sample(range(6), 3) for i in "abcxyz"}
    environment = {"side": list("abc"), "scores": scores}
    result = run(nx.path_graph("abcxyz"), {"name": "apex-matching", "rule": "total"}, environment=environment)
    totals = np.array([scores[i] for i in "abc"]) + np.transpose([scores[j] for j in "xyz"])
    best = max(totals[range(3), list(partners)].sum() for partners in itertools.permutations(range(3)))
    assert sum(totals[k, "xyz".index(result.drawn_names[i])] for k, i in enumerate("abc")) == best
    assert result.welfare == best


@each_seed
@pytest.mark.parametrize("incentives", ["dominant", "bayesian"])
def test_fair_sharing_with_own_types(incentives, seed):
    rng = random.Random(seed)
    types = {i: [1, round(rng.uniform(1.5, 3), 2)] for i in "ab"}
    rules = {"types": types, "valuation": "corn", "capacity": 1, "eps": 0.05, "incentives": incentives}
    results = {
        pair: run([("a", "b")], FairSharing, private=dict(zip("ab", pair, strict=True)), rules=rules)
        for pair in itertools.product(*types.values())
    }

    def payoff(own, *reports):
        (x,) = results[reports].allocation["a"]
        return own * (2 * x - x**2) - results[reports].payment["a"]

    for own, lie in itertools.permutations(types["a"]):
        gains = [payoff(own, lie, other) - payoff(own, own, other) for other in types["b"]]
        claims_best_reply = read_sentences(results[own, 1])["best-deviation"] == BEST_REPLY
        assert (max(gains) if claims_best_reply else sum(gains)) < 1e-6
        assert claims_best_reply == (incentives == "dominant")


@each_seed
def test_no_constant_bid_on_a_false_ballot_beats_the_certificate_of_a_vote(seed, tmp_path):
    scores = draw_scores(seed, 3)
    environment = {"alternatives": list("xyz"), "scores": scores}
    mechanism = {"name": "apex-voting", "rounds": 200, "beta": 0.5}
    result = run(nx.path_graph("abcd"), mechanism, tmp_path / "run", environment=environment)
    reports = load_recorded_run(tmp_path / "run").results
    bids = np.array([reports[i]["bids"] for i in "abcd"]) / UNIT
    utilities = np.array(list(map(scale, scores.values())))

    def lottery(totals):
        weights = np.exp((totals - totals.max(axis=1, keepdims=True)) / 0.5)
        return weights / weights.sum(axis=1, keepdims=True)

    totals = bids.T @ utilities
    assert lottery(totals).mean(axis=0) == pytest.approx(result.allocation["a"], abs=1e-5)
    for k, agent in enumerate("abcd"):
        others = totals - np.outer(bids[k], utilities[k])
        for bid, *ballot in itertools.product(np.geomspace(0.05, 20, 25), *[(0, 0.5, 1)] * 3):
            chances = lottery(others + bid * np.array(ballot))
            if 0.5 * (chances * np.log(chances / lottery(others))).sum() <= 200:
                gain = chances.mean(axis=0) @ utilities[k] - result.utilities[agent]
                assert gain <= result.bounds[agent] + 1e-5


@each_seed
def test_more_votes_never_give_a_smaller_chance(seed):
    rng = random.Random(seed)
    choices = [0, 0, 1, *(rng.randrange(3) for _ in range(4))]
    scores = {i: [float(k == choice) for k in range(3)] for i, choice in enumerate(choices)}
    result = run(nx.path_graph(7), "apex-voting", environment={"alternatives": list("xyz"), "scores": scores})
    for j, k in itertools.permutations(range(3), 2):
        assert choices.count(j) <= choices.count(k) or result.allocation[0][j] >= result.allocation[0][k]


def draw_links(seed):
    rng = random.Random(seed)
    supplies = {link: rng.randint(1, 10) for link in "xyz"}
    return supplies, {"a": list("xyz"), **{i: rng.sample("xyz", rng.randint(1, 2)) for i in "bc"}}


@each_seed
@pytest.mark.parametrize("rho", [0.0, -1.0, 0.5])
def test_the_trading_post(rho, seed):
    supplies, needs = draw_links(seed)
    result = run(HUB, {"name": "trading-post", "rho": rho}, environment={"links": supplies, "needs": needs})
    amounts = {i: result.allocation[i][0] for i in needs}
    grid = dict(zip(needs, np.meshgrid(*[np.linspace(0.1, 10, 100)] * 3), strict=True))
    loads = {link: sum(grid[i] for i in needs if link in needs[i]) for link in supplies}
    fits = np.all([loads[link] <= supply for link, supply in supplies.items()], axis=0)

    def welfare(x):
        return (sum(x[i] ** rho for i in needs) / 3) ** (1 / rho) if rho else math.prod(x.values()) ** (1 / 3)

    assert welfare(grid)[fits].max() <= welfare(amounts) * (1 + 1e-6)
    for link, supply in supplies.items():
        used = sum(x for i, x in amounts.items() if link in needs[i])
        assert used <= supply * (1 + 1e-9)
        assert used > supply * (1 - 1e-3) or result.prices[link] < 1e-6
    for i in needs:
        assert sum(filter(None, result.bids[i].values())) == pytest.approx(1)
        # The cheapest bids that buy a little more on each link must exceed the budget.
        wanted, cost = amounts[i] * (1 + 1e-4), 0.0
        for link in needs[i]:
            others = sum((result.bids[j].get(link) or 0) ** (1 / (1 - rho)) for j in needs if j != i)
            room = supplies[link] - wanted
            cost += (others * wanted / room) ** (1 - rho) if room > 0 else math.inf
        assert cost > 1


@each_seed
@pytest.mark.parametrize("has_tables", [False, True])
def test_no_false_list_of_links_pays_under_maxmin(has_tables, seed):
    supplies, needs = draw_links(seed)
    rng = random.Random(seed)
    weights = {i: {link: rng.randint(1, 4) if has_tables else 1 for link in "xyz"} for i in needs}

    def play(reports):
        stated = {i: {link: weights[i][link] for link in links} for i, links in reports.items()}
        return run(HUB, "maxmin", environment={"links": supplies, "needs": stated if has_tables else reports})

    honest = play(needs)
    for i in "bc":
        for report in (list(x) for size in (2, 3) for x in itertools.combinations("xyz", size)):
            if set(report) > set(needs[i]):  # without a link that it needs, an agent has nothing
                assert play(needs | {i: report}).allocation[i][0] <= honest.allocation[i][0] * (1 + 1e-9)
    if not has_tables:
        least = min(supply / sum(link in x for x in needs.values()) for link, supply in supplies.items())
        assert honest.allocation["a"][0] == pytest.approx(least)


@each_seed
@pytest.mark.parametrize(("agents", "kinds"), [("abc", 2), ("ab", 3)])
@pytest.mark.parametrize("valuation", ["corn", "grid"])
def test_unique_taxes_leave_truth_as_the_only_equilibrium(valuation, agents, kinds, seed):
    rng = np.random.default_rng(seed)
    types, prior = 2 + rng.uniform(0.1, 0.3, kinds).cumsum(), rng.dirichlet([5] * kinds)
    environment = {"valuation": valuation, "types": types.tolist(), "prior": prior.tolist()}
    environment |= {"cost": 0.2} if valuation == "grid" else {}
    mechanism = {"name": "fair-bayesian", "eps": 0.002, "taxes": "unique"}
    profiles = list(itertools.product(range(kinds), repeat=len(agents)))
    payoffs = {}  # reports -> by agent and true type
    for reports in profiles:
        values = dict(zip(agents, types[list(reports)].tolist(), strict=True))
        result = run(nx.path_graph(agents), mechanism, environment=environment | {"values": values})
        x, taxes = np.array([result.allocation[i] for i in agents]), [[result.taxes[i]] for i in agents]
        used = np.minimum(x, 2 * types)
        payoffs[reports] = (
            types * (2 * x - x**2) if valuation == "corn" else types * used - used**2 / 4
        ) - taxes

    def is_best_reply(k, strategies):
        expected = np.zeros((kinds, kinds))  # by report and true type
        for profile in profiles:
            reports = [strategy[kind] for strategy, kind in zip(strategies, profile, strict=True)]
            reports[k] = profile[k]
            expected[profile[k]] += prior[list(profile)].prod() / prior[profile[k]] * payoffs[*reports][k]
        return (expected[strategies[k], range(kinds)] >= expected.max(axis=0) - 1e-9).all()

    everybody = itertools.product(itertools.product(range(kinds), repeat=kinds), repeat=len(agents))
    equilibria = [x for x in everybody if all(is_best_reply(k, x) for k in range(len(agents)))]
    assert equilibria == [(tuple(range(kinds)),) * len(agents)]


@pytest.mark.parametrize("seed", [0, 3])
@pytest.mark.parametrize("kind", ["contribution", "typed-game"])
def test_no_strategy_gains_in_an_endless_game(kind, seed):
    rng = np.random.default_rng(seed)
    delta, prior = float(rng.choice([0.3, 0.5, 0.7])), [[0.5, 0.5], [0.25, 0.75]][seed % 2]
    if kind == "contribution":
        costs = [1.2, float(rng.choice([0.2, 0.4, 0.6]))]
        own = np.array([[[0, 1], [1 - c, 1 - c]] for c in costs])  # by type, own action and the other's
        tables, game = (
            [own, own.transpose(0, 2, 1)],
            {"costs": costs, "prior": prior, "types": dict.fromkeys("ab", 1.2)},
        )
    else:
        tables, player = rng.integers(0, 6, (2, 2, 2, 2)), {"types": ["s", "t"], "actions": ["x", "y"]}
    rewards = [np.stack([table] * 2, axis=1 - k) for k, table in enumerate(tables)]
    if kind == "typed-game":
        rows = zip("ab", rewards, strict=True)
        game = {"players": {i: player | {"prior": prior, "rewards": table.tolist()} for i, table in rows}}
    game |= {"kind": kind, "endless": True, "stages": 2, "delta": delta}
    result = run([("a", "b")], "dynamic-game", environment=game)
    loaded = scenario_from_arguments([("a", "b")], agent="dynamic-game", environment=game)
    policy = cached_solver(loaded.rules, ("a", "b")).solve_policy()
    horizon, known = math.ceil(math.log(1e-7, delta)), {}

    def expect(me, own_type, weights, beliefs, history, deviates):
        """Return a type's payoff from here on, where ``weights`` are the chances of the other's types."""
        if len(history) == horizon or not weights.any():
            return 0.0
        state = policy.find_state(history) if policy.by_history else np.round(beliefs, 9).tobytes()
        key = me, own_type, deviates, len(history), state, round(weights[0] / weights.sum(), 9)
        if key not in known:
            flat, _ = policy.action_probabilities(len(history), beliefs, history)
            chances = tuple(array[:, :, 0] for array in split_player_arrays(policy.game, flat[None]))
            payoffs = np.zeros(2)
            for actions in itertools.product((0, 1), repeat=2):
                reached = weights / weights.sum() * chances[1 - me][:, actions[1 - me]]
                after = (*history, actions)
                next_beliefs = policy.beliefs_after(beliefs, chances, after)
                later = expect(me, own_type, reached, next_beliefs, after, deviates)
                now = reached.sum() * tables[me][own_type][actions]
                payoffs[actions[me]] += (1 - delta) * now + delta * later
            known[key] = payoffs.max() if deviates else payoffs @ chances[me][own_type]
        return weights.sum() * known[key]

    assert "best-deviation" in read_sentences(result)
    for me, own_type in itertools.product((0, 1), repeat=2):
        start = me, own_type, np.array(prior), policy.game.prior, ()
        stated = list(result.expected_payoffs["ab"[me]].values())[own_type]
        assert expect(*start, False) == pytest.approx(stated, abs=1e-5)
        assert expect(*start, True) < expect(*start, False) + 1e-5


@each_seed
@pytest.mark.parametrize("name", ["apex-allocation", "apex-matching"])
def test_the_certificate_of_items_and_partners_is_the_best_gain_of_any_plan(name, seed, tmp_path):
    rng, rounds, is_matching = random.Random(seed), 200, name == "apex-matching"
    agents = "abcxyz" if is_matching else "abc"
    scores = {i: rng.sample(range(6), 3) for i in agents}
    environment = {"side": list("abc")} if is_matching else {"items": list("xyz")}
    mechanism = {"name": name, "rounds": rounds}
    result = run(
        nx.path_graph(agents), mechanism, tmp_path / "run", environment=environment | {"scores": scores}
    )
    reports = load_recorded_run(tmp_path / "run").results
    bids = np.array([reports[i]["bids"] for i in agents]) / UNIT
    outcomes = [[*p, *np.argsort(p)][: len(agents)] for p in itertools.permutations(range(3))]
    utilities = np.array(
        [scale(scores[i])[column] for i, column in zip(agents, np.transpose(outcomes), strict=True)]
    )
    for k, agent in enumerate(agents):
        # A bid and a report can only pick an outcome in each round, and pay what the others lose by it.
        others = bids.T @ utilities - np.outer(bids[k], utilities[k])
        charges = (others.max(axis=1, keepdims=True) - others).ravel()
        one_per_round = np.kron(np.eye(rounds), np.ones(len(outcomes)))
        budget = max(rounds, result.spent[agent])
        plan = linprog(-np.tile(utilities[k], rounds), [charges], [budget], one_per_round, np.ones(rounds))
        assert -plan.fun / rounds - result.utilities[agent] == pytest.approx(result.bounds[agent], abs=1e-4)


@each_seed
@pytest.mark.parametrize("name", ["apex-allocation", "apex-matching"])
def test_no_constant_bid_beats_the_certificate_of_a_regularised_assignment(name, seed, tmp_path):
    rng, rounds, is_matching = random.Random(seed), 60, name == "apex-matching"
    agents = "abcxyz" if is_matching else "abc"
    scores = {i: rng.sample(range(6), 3) for i in agents}
    environment = {"scores": scores} | ({"side": list("abc")} if is_matching else {"items": list("xyz")})
    mechanism = {
        "name": name,
        "rounds": rounds,
        "regulariser": "entropy",
        "beta": 2.0,
        "cap": 6,
        "max_gain": 0.9,
    }
    result = run(nx.path_graph(agents), mechanism, tmp_path / "run", environment=environment)
    reports = load_recorded_run(tmp_path / "run").results
    weights = [np.outer(np.array(reports[i]["bids"]) / UNIT, scale(scores[i])) for i in agents]
    totals = np.stack(weights[:3], axis=1) + (np.stack(weights[3:], axis=2) if is_matching else 0)

    def solve(weights):
        """Return the lotteries and their objective, by Sinkhorn's scaling."""
        x = np.exp(weights / 2)
        while np.abs(x.sum(axis=-1) - 1).max() > 1e-6:
            x /= x.sum(axis=-1, keepdims=True)
            x /= x.sum(axis=-2, keepdims=True)
        return x, (x * (weights - 2 * np.log(x))).sum(axis=(-2, -1))

    assert solve(totals)[0][:, 0].mean(axis=0) == pytest.approx(result.allocation["a"][:3], abs=1e-4)
    others = totals.copy()
    others[:, 0] -= weights[0]
    _, rest = solve(others)
    for bid, *ballot in itertools.product(np.geomspace(0.2, 8, 8), *[(0, 0.5, 1)] * 3):
        chances, value = solve(others + np.outer([bid, 0, 0], ballot))
        if (rest - value + bid * chances[:, 0] @ ballot).sum() <= rounds:
            gain = chances[:, 0].mean(axis=0) @ scale(scores["a"]) - result.utilities["a"]
            assert gain <= result.bounds["a"] + 1e-4
