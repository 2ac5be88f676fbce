"""Every value that the runner computes from the inputs says so, in all bundled mechanisms.

Each mechanism solves two problems that differ in one input. Its judge then gets the first problem with the
agents' results of the second, and the reverse. A value is central if it follows the problem alone, because it
then looks right whatever the agents did.
"""

import dataclasses
import functools
import re
from math import log
from unittest import mock

import pytest

import vicinal
from tests.docs.blocks import DOCS
from vicinal._results.judge.result import evaluate_with_mechanism
from vicinal._show.outcome_text import format_outcome
from vicinal.interface import plugins
from vicinal.node._user_code.source_files import is_bundled

# These are yardsticks of the checks and the text of other values, which nobody takes for an answer.
NO_ANSWER = re.compile("scale|tolerance|resolution|outcome_summary")
# The swap cannot place these: the agents' bids or actions enter them, but the runner solves for them.
CENTRAL_BY_READING = {"apex-allocation": {"prices"}, "dynamic-game": {"equilibrium"}}
# A rank follows the agent's draw, which is the same in both problems.
AGENTS_BY_READING = {"apex-allocation": {"ranks", "rank_counts"}}

PATH = [("a", "b"), ("b", "c")]
RING = [*PATH, ("a", "c")]
HUB = {"topology": {"links": "hub"}}
LINKS = {"links": {"AB": {"capacity": 9, "agents": ["a", "b"]}, "BC": {"capacity": 4, "agents": ["a", "c"]}}}
STREAMS = {"links": {"up": {"capacity": 10, "agents": [*"abc"]}}, "groups": {"film": [*"ab"], "news": ["c"]}}
FUSE = {"links": {"fuse": {"capacity": 6, "coefficients": {"a": 0.5, "b": 0.5, "c": 1}}}}
EDGES = {"uv": ["u", "v"], "vw": ["v", "w"]}


# Each of these functions returns the arguments of a problem, in which k changes one input.


def quadratics(k, **others):
    numbers = {"a": (-k, 12 * k), "b": (-0.5, 15), "c": (-2, 18)}
    return {"utilities": {i: {"theta": t, "sigma": s} for i, (t, s) in numbers.items()}, **others}


def logarithms(k, **others):
    weights = {"a": 10 * k, "b": 3, "c": 7}
    return {"utilities": {i: lambda x, w=w: w * log(1 + x) for i, w in weights.items()}, **others}


def devices(k):
    agents = {
        "a": {"device": "vehicle", "energy": 8 / k, "power": 7, "depart": 2},
        "b": {"device": "vehicle", "energy": 12, "power": 11},
        "c": {"device": "load", "power": [4, 1, 2]},
    }
    street = {"periods": 3, "tariff": [0.3, 0.1, 0.2], "limits": {"cable": {"upper": 10.0}}}
    return {"utilities": agents, "environment": street}


def market(k):
    mills = {
        "m": {"cost": lambda s: s**2 / 2, "capacity": 2},
        "n": {"cost": lambda s: s**3 / 2, "capacity": 2},
    }
    return {"utilities": {"a": lambda d: 2 * k * d**0.5, "b": lambda d: 1.5 * d, **mills}}


def network_market(k):
    buyers = {
        "a": {"source": "u", "sink": "w", "valuation": lambda d: 3 * k * d**0.5},
        "b": {"source": "u", "sink": "v", "valuation": lambda d: 2 * d**0.5},
    }
    sellers = {
        f"{edge}{j}": {"edge": edge, "capacity": 1, "cost": lambda s, j=j: j * s**2 / 2}
        for edge in EDGES
        for j in (1, 2)
    }
    return {"utilities": buyers | sellers, "environment": {"edges": EDGES}}


def needs(k):
    wants = {"a": {"north": k, "south": 1}, "b": {"north": 1}, "c": {"south": 1}}
    return {"environment": {"links": {"north": 4, "south": 5}, "needs": wants}}


def feeder(k):
    values = {"a": 5 if k == 1 else 15, "b": 5, "c": 15}
    types = {"valuation": "grid", "types": [5, 15], "prior": [0.8, 0.2], "cost": 0.3}
    return {"environment": {**types, "values": values}}


def game(k):
    types = {"costs": [1.2, 0.2 * k], "prior": [0.4, 0.6], "types": {"a": 0.2 * k, "b": 1.2}}
    return {"environment": {**types, "stages": 2, "delta": 0.9}}


def scores(k, kind):
    given = {"a": [9, 6, 0] if k == 1 else [0, 1, 90], "b": [8, 7, 1], "c": [0, 9, 3]}
    return {"environment": {kind: [*"xyz"], "scores": given}}


def pairs(k):
    given = {"a": [1, 0] if k == 1 else [0, 1], "b": [1, 0], "c": [1, 0], "d": [0, 1]}
    return {"environment": {"side": ["a", "b"], "scores": given}}


def temperatures(k):
    return {"private": {"a": 26.0 * k, "b": 19.0, "c": 22.0}}


# The mechanism, and perhaps a variant -> the graph, the mechanism's settings, and the problem.
CASES = {
    "private-goods": (PATH, {}, lambda k: quadratics(k, capacities=[10])),
    "public-goods": (PATH, {}, quadratics),
    "summary": (PATH, {}, lambda k: logarithms(k, capacities=[10])),
    "summary vcg": (PATH, {"payments": "vcg"}, lambda k: quadratics(k, capacities=[10])),
    "unicast": (RING, {}, lambda k: logarithms(k, environment=LINKS)),
    "unicast vcg": (RING, {"payments": "vcg"}, lambda k: logarithms(k, environment=LINKS)),
    "multicast": (RING, {}, lambda k: logarithms(k, environment=STREAMS)),
    "linear": (RING, {}, lambda k: logarithms(k, environment=FUSE)),
    "clearing": (PATH, {}, devices),
    "proportional": (HUB, {}, market),
    "proportional-gossip": ([("a", "b"), ("b", "m"), ("m", "n")], {"sums": "tree"}, market),
    "proportional-network": (HUB, {}, network_market),
    "trading-post": (HUB, {"rho": -1}, needs),
    "maxmin": (HUB, {}, needs),
    "fair": (PATH, {"eps": 0.005}, feeder),
    "fair-bayesian": (PATH, {"eps": 0.005}, feeder),
    "clarke": (PATH, {}, feeder),
    "peak-price": (PATH, {}, feeder),
    "dynamic-game": ([("a", "b")], {}, game),
    "apex-voting": (PATH, {"rule": "steady", "rounds": 40}, lambda k: scores(k, "alternatives")),
    "apex-voting total": (PATH, {"rule": "total"}, lambda k: scores(k, "alternatives")),
    "apex-allocation": (PATH, {"rounds": 40}, lambda k: scores(k, "items")),
    "apex-matching": ([*PATH, ("c", "d")], {"rounds": 40}, pairs),
    "consensus": (PATH, {"primitive": "ratio"}, temperatures),
    "consensus maximum": (PATH, {"primitive": "maximum"}, temperatures),
    "consensus tree": (PATH, {"primitive": "tree"}, temperatures),
}


@functools.cache
def build_problem(case, k):
    """The cache keeps the utility functions alive, which a judge finds only by their names."""
    return CASES[case][2](k)


@functools.cache
def solve(case, k):
    """Return the result, and the mechanism and the run that were judged."""
    graph, settings, _ = CASES[case]
    module = "vicinal._results.judge.result"
    with mock.patch(f"{module}.evaluate_with_mechanism", wraps=evaluate_with_mechanism) as evaluate:
        mechanism = {"name": case.split()[0], **settings}
        result = vicinal.run(graph, mechanism, **build_problem(case, k), lockstep=True, out=False)
    return result, *evaluate.call_args_list[0].args


@functools.cache
def find_central_values(case):
    (_, mechanism, one), (_, _, two) = solve(case, 1), solve(case, 1.7)

    def judge(problem, agents):
        return dict(
            mechanism.judge(dataclasses.replace(problem, results=agents.results, record=agents.record))
        )

    first, second = judge(one, one), judge(two, two)
    first_swapped, second_swapped = judge(one, two), judge(two, one)
    central = {
        name
        for name, value in first.items()
        if value != second.get(name)
        and value == first_swapped.get(name)
        and second.get(name) == second_swapped.get(name)
        and not NO_ANSWER.search(name)
    }
    return (central | CENTRAL_BY_READING.get(case, set())) - AGENTS_BY_READING.get(case, set())


def describe(result, name):
    """Return what ``help(result)`` says about an attribute."""
    entries = re.findall(r"^    (\w+(?:, \w+)*): (.*(?:\n {8}.*)*)", result.__doc__, re.MULTILINE)
    return next((text for names, text in entries if name in names.split(", ")), "")


def test_every_bundled_mechanism_has_a_case():
    bundled = {name for name in plugins.mechanism_names() if is_bundled(plugins.load_mechanism(name))}
    assert {case.split()[0] for case in CASES} == bundled


def test_the_swap_tells_central_values_from_the_agents():
    assert find_central_values("unicast") == {"optimal_allocation", "optimal_welfare", "link_prices"}


@pytest.mark.parametrize("case", CASES)
def test_the_description_of_each_central_value_names_the_runner(case):
    result, _, _ = solve(case, 1)
    central = find_central_values(case)
    assert central
    assert {name for name in central if "runner" not in describe(result, name)} == set()


@pytest.mark.parametrize("case", CASES)
def test_the_manual_lists_each_central_value_and_gives_none_as_the_answer(case):
    page = (DOCS / "mechanisms/which.md").read_text("utf-8")
    (paragraph,) = (text for text in page.split("\n\n") if text.startswith("**The runner computes"))
    beginnings = tuple(re.findall(r'"(\w+)"', paragraph))
    central = find_central_values(case)
    assert {
        name for name in central if f"`{name}`" not in paragraph and not name.startswith(beginnings)
    } == set()
    for mechanisms, answer in re.findall(r"^\| \[([^]]*)\].*\|(.*)\|$", page, re.MULTILINE):
        if case in mechanisms.split(", "):
            assert not central & set(re.findall(r"`(\w+)`", answer))


@pytest.mark.parametrize(
    ("case", "title"),
    [
        ("consensus", "exact mean"),
        ("consensus maximum", "exact maximum"),
        ("proportional", "exact equilibrium"),
        ("proportional-network", "exact equilibrium"),
        ("private-goods", "optimum"),
        ("fair", "prescribed share"),
    ],
)
def test_a_column_of_central_values_says_so_only_in_the_terminal(case, title):
    result, _, _ = solve(case, 1)
    assert title in format_outcome(result, None).header
    assert title in result.report()
    assert "exact" not in result.to_csv().splitlines()[0]


def test_the_manual_prints_the_quoted_prices_which_differ_from_the_central_ones_if_a_run_is_cut_short():
    problem = logarithms(1, environment=LINKS, overrides={"stopping.max_rounds": 1})
    result = vicinal.run(RING, "unicast", **problem, lockstep=True, out=False)
    assert result.quoted_prices == {"AB": 0, "BC": 0}
    assert result.link_prices == solve("unicast", 1)[0].link_prices
    page = (DOCS / "mechanisms/networks.md").read_text("utf-8")
    assert "result.quoted_prices" in page
    assert "result.link_prices" not in page
