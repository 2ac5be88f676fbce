"""Ordinary values travel as given, and their packed form never shows."""

import dataclasses
import datetime
import decimal
import enum
import functools
import json
import pickle
from collections import Counter
from fractions import Fraction
from math import inf, nan
from pathlib import Path

import msgpack
import networkx as nx
import numpy as np
import pyarrow.parquet as pq
import pytest

import vicinal
from vicinal import Say, Simulation
from vicinal.topologies import ScenarioError

PATH = nx.path_graph(3)
LOCKSTEP, VIRTUAL = {"lockstep": True}, {"virtual": True}
REAL = [pytest.mark.processes, pytest.mark.extended("real processes")]
MODES = [
    pytest.param(LOCKSTEP, id="lockstep"),
    pytest.param(VIRTUAL, id="virtual"),
    pytest.param({}, id="processes", marks=REAL),
    pytest.param({"hosts": 2, "overrides": {"broker.connections": "group"}}, id="groups", marks=REAL),
]
ORDINARY = {1: {2, 3}, frozenset({0, 1}): (-inf, 2**160), "edges": {frozenset({(0, 1), 2})}, inf: -(7**6000)}
RETURNED = {frozenset({0, 1}): (inf, 2**160), 2: 7**6000}


@pytest.fixture(autouse=True)
def _importable_protocols(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))


class Colour(enum.Enum):
    RED = "red"


@vicinal.message
@dataclasses.dataclass
class Offer:
    colour: str
    items: set


def run(protocol, mode=LOCKSTEP, graph=PATH, **arguments):
    return vicinal.run(graph, protocol, **mode, **arguments)


def own_input(config):
    yield Say()
    return config.private


def send_rule(config):
    yield Say(config.rules["x"], to=dict.fromkeys(config.out_neighbours, config.rules["x"]))
    return config.rules["x"]


def exchange(config):
    assert config.private == ORDINARY
    assert list(config.rules["graph"].edges(data="weight")) == [((0, 1), 2, inf)]
    heard = yield Say(config.private, to=dict.fromkeys(config.out_neighbours, Offer("red", {1})))
    for j in config.in_neighbours:
        assert heard.messages[j] == ORDINARY
        assert type(heard.messages[j][1]) is set
        assert heard.direct[j] == Offer("red", {1})
    heard = yield Say(np.array([1, inf], np.float32))
    return RETURNED, heard.messages[config.in_neighbours[0]], {2, 1}


@pytest.mark.parametrize("mode", MODES)
def test_ordinary_values_arrive_as_given(mode):
    rules = {"graph": nx.DiGraph([((0, 1), 2, {"weight": inf})])}
    result = run(exchange, mode, private=dict.fromkeys(PATH, ORDINARY), rules=rules)
    table, array, members = result.values[2]
    assert (table, array.tolist(), array.dtype, members) == (RETURNED, [1, inf], np.float32, {1, 2})
    json.dumps(result.as_dict(), allow_nan=False)


async def store_and_send(node):
    node.store["best"] = {node.id: inf}
    node.state["best"] = inf
    node.record(best=inf)
    node.broadcast((node.store["best"][node.id], 2**160, {2, 1}))
    return (await node.receive()).body


def test_async_agents_store_and_send_infinity_and_large_integers():
    results = Simulation(PATH, store_and_send).run().results
    assert results == dict.fromkeys(PATH, (inf, 2**160, {1, 2}))


GROWTH = {"square": lambda x: x * x, "exp": np.exp, "divide": lambda x: np.float64(x) / 0}


def diverge(config):
    x = 3.0
    for _ in range(12):
        yield Say({0: x} if config.rules["sends"] else None)
        x = GROWTH[config.rules["growth"]](x)
    return [x]


async def diverge_async(node):
    x = 3.0
    for _ in range(12):
        node.broadcast(x if node.rules["sends"] else None)
        x = GROWTH[node.rules["growth"]](x)
    return x


@pytest.mark.filterwarnings("ignore::RuntimeWarning")
@pytest.mark.parametrize(("growth", "sends"), [("square", True), ("exp", True), ("divide", False)])
def test_a_run_that_diverges_to_infinity_fails(growth, sends):
    rules = {"growth": growth, "sends": sends}
    before = np.geterr()
    for mode in (LOCKSTEP, VIRTUAL):
        with pytest.raises(Exception, match="seems to have diverged"):
            run(diverge, mode, rules=rules)
    if growth == "square" or not np.__version__.startswith("1."):
        with pytest.raises(AssertionError, match="seems to have diverged"):
            Simulation(PATH, diverge_async, rules=rules).run()
    assert np.geterr() == before


def overflow_at_first(config):
    if config.agent == 0:
        np.exp(1000.0)
    with np.errstate(all="ignore"):
        x = np.log(0.0) if config.agent else 0.0
        yield Say(x)
    return x


def test_an_overflow_still_warns_and_counts_only_against_its_agent():
    with pytest.warns(RuntimeWarning, match="^overflow encountered in exp$") as caught:
        assert run(overflow_at_first).values == {0: 0, 1: -inf, 2: -inf}
    assert caught[0].filename == __file__


def send_nan(config):
    yield Say({1: inf, 2: nan})


@pytest.mark.parametrize("mode", MODES[:2])
def test_nan_is_refused_also_behind_infinity(mode):
    with pytest.raises(Exception, match="in place of NaN") as caught:
        run(send_nan, mode)
    assert "vicinal:" not in str(caught.value)


@pytest.mark.parametrize("mode", MODES)
def test_the_costs_are_those_of_plain_maps_and_arrays(mode, tmp_path):
    body = (1, {3: {4}, frozenset({5}): dict.fromkeys(range(20), 0.5)}, {"a": {6: 7}})
    run(send_rule, mode, rules={"x": body}, out=tmp_path / "run")
    sent = sum(pq.read_table(tmp_path / "run" / "costs.parquet")["bytes"].to_pylist())
    assert sent == 8 * len(msgpack.packb(body, default=list))  # two messages on each of four arcs


@pytest.mark.parametrize(
    ("given", "key", "changed"),
    [
        ((1, 2), "x.1", (1, 9.5)),
        (((1, 2), 3), "x[0][-1]", ((1, 9.5), 3)),
        ({1: 2}, "x.7", {1: 2, 7: 9.5}),
        ({(0, 1): 2}, "x.(1, 2)", {(0, 1): 2, (1, 2): 9.5}),
        (np.array([[1, 2]]), "x[0][1]", np.array([[1, 9.5]])),
    ],
)
def test_an_override_reaches_into_tuples_tables_and_arrays(given, key, changed):
    result = run(send_rule, rules={"x": given}, overrides={f"mechanism.rules.{key}": 9.5})
    assert repr(result.values[0]) == repr(changed)


def sweep(grid, given):
    pytest.importorskip("pandas")
    return vicinal.sweep(PATH, send_rule, grid, rules={"x": given}, lockstep=True, seeds=1)


@pytest.mark.parametrize("given", [(1, 2), np.array([1, 2])])
def test_a_sweep_varies_an_entry(given):
    assert list(sweep({"mechanism.rules.x[1]": [3, 5]}, given)["mean"]) == [2, 3]


def test_a_sweep_shows_its_values_without_tags():
    frame = sweep({"mechanism.rules.x": [(1, 2), [1, 2], np.ones(2), {3: inf}]}, 0)
    assert list(frame["mechanism.rules.x"]) == [(1, 2), [1, 2], "[1.0, 1.0]", {3: inf}]


def test_dates_arrays_of_text_and_masked_arrays_are_kept():
    private = {
        0: {datetime.date(2030, 1, 2): 1, 3: 4},
        1: np.array(["cat"]),
        2: np.ma.array([1, 2], mask=[0, 1]),
    }
    assert repr(dict(run(own_input, private=private).values)) == repr(private)
    assert run(own_input, private={"choice": range(4, 5)}).values[0] == 4
    assert run(own_input, private={"integers": (4, 4)}).values[0] == 4


def test_an_error_names_the_users_own_place_and_value():
    with pytest.raises(ScenarioError, match=r"mechanism\.rules\.x\.3\[1\]: got a value of type object"):
        run(send_rule, rules={"x": {3: (inf, object())}})


def build_excess(kind):
    cyclic = []
    cyclic.append(cyclic)
    deep = functools.reduce(lambda x, _: (x,), range(5000), 0)
    wide = functools.reduce(lambda x, _: [x, x], range(40), 0)
    return {"itself": cyclic, "too deeply": deep, "entries": wide}[kind]


def return_excess(config):
    yield Say()
    return build_excess(config.rules["kind"])


@pytest.mark.parametrize("kind", ["itself", "too deeply", "entries"])
def test_data_past_a_limit_are_refused(kind):
    with pytest.raises(ScenarioError, match=f"private: .*{kind}"):
        run(own_input, private={0: build_excess(kind)})
    with pytest.raises(ValueError, match=f"rules: .*{kind}"):
        Simulation(PATH, store_and_send, rules={"x": build_excess(kind)})
    with pytest.raises(Exception, match=f"the return value .*{kind}"):
        run(return_excess, rules={"kind": kind})


def test_a_node_that_is_nested_too_deeply_is_refused():
    graph = nx.path_graph([0, build_excess("too deeply")])
    with pytest.raises(ScenarioError, match="too deeply"):
        run(own_input, graph=graph)
    with pytest.raises(ValueError, match="too deeply"):
        Simulation(graph, store_and_send)


def read_label(config):
    yield Say()
    return config.private["cost"]


def test_private_takes_a_series_or_a_frame_by_node():
    pd = pytest.importorskip("pandas")
    frame = pd.DataFrame({"cost": [inf, 1.5, 2.5], "units": [7, 8, 9]}, index=[2, 0, 1])
    assert repr(run(own_input, private=frame).values[2]) == "{'cost': inf, 'units': 7}"
    result = run(own_input, private=frame["cost"], expected=frame["cost"])
    assert result.passed
    assert list(result.to_frame()["value"]) == [1.5, 2.5, inf]
    assert run(own_input, private=frame["units"], expected=lambda inputs: frame["units"]).passed
    assert not run(own_input, private=frame["units"], expected=frame["units"].to_numpy()).passed
    assert run(read_label, private={i: frame.loc[i] for i in PATH}).values == {0: 1.5, 1: 2.5, 2: inf}


def gather(config):
    heard = yield Say(None if config.agent == 1 else config.private)
    return sum(heard.messages.values()) if config.agent == 1 else 5


@pytest.mark.parametrize("mode", MODES[:3])
def test_only_an_agent_that_reads_its_input_needs_one(mode):
    assert run(gather, mode, private={0: 2, 2: 3}, expected=lambda inputs: sum(inputs.values())).passed
    with pytest.raises(Exception, match="nothing for 2"):
        run(gather, mode, private={0: 2})


TABLE = {0: 0.5, 1: inf, 2: 3}
EDGES = {frozenset({8, 1}), frozenset({1, 2})}
NOON = datetime.datetime(2030, 1, 2, 12)
# What the three agents return, a right answer and a wrong one.
ANSWERS = {
    "text": (["north"] * 3, "north", "south"),
    "texts": (["a", None, "c"], ["a", None, "c"], ["a", "b", "c"]),
    "vector": ([1, 2, 3], np.array([1, 2, 3]), [1, 3, 2]),
    "rows": ([[1, 2], [3, 4], [5, inf]], np.array([[1, 2], [3, 4], [5, inf]]), np.ones((3, 2))),
    "infinity": ([0.5, inf, 3], TABLE, TABLE | {1: -inf}),
    "set": ([{0, 1, 2}] * 3, {2, 1, 0}, {0, 1, 3}),
    "edges": ([EDGES] * 3, EDGES, {frozenset({8, 2}), frozenset({1, 2})}),
    "common table": ([TABLE] * 3, TABLE | {0: 0.5 + 1e-12}, TABLE | {0: 0.6}),
    "tables": ([TABLE] * 3, dict.fromkeys(PATH, TABLE), {i: {0: 0.5, 1: inf} for i in PATH}),
    "exact integers": ([{"n": 10**12}] * 3, {"n": 10**12}, {"n": 10**12 + 1}),
    "fraction": ([Fraction(1, 3)] * 3, Fraction(1, 3), Fraction(1, 4)),
    "complex": ([1 + 2j] * 3, 1 + 2j + 1e-12, 1 - 2j),
    "date": ([NOON] * 3, NOON, NOON.replace(minute=1)),
    "duration": ([datetime.timedelta(1)] * 3, datetime.timedelta(hours=24), datetime.timedelta(1, 0, 1)),
    "bytes": ([b"a"] * 3, b"a", b"b"),
    "counter": ([Counter("aab")] * 3, Counter("aba"), Counter("abb")),
    "members": ([{Colour.RED}] * 3, {Colour.RED}, {"blue"}),
    "instance": ([Offer("red", {0.5})] * 3, Offer("red", {0.5 + 1e-12}), Offer("red", {0.6})),
    "graph": ([nx.path_graph(2)] * 3, nx.Graph([(1, 0)]), nx.empty_graph(2)),
    "large integer": ([2**160] * 3, 2**160, 2**160 + 1),
}


@pytest.mark.parametrize("form", ANSWERS)
@pytest.mark.extended(but=["vector", "edges", "common table"])
def test_expected_takes_what_agents_can_return(form):
    returned, right, wrong = ANSWERS[form]
    private = dict(enumerate(returned))
    assert run(own_input, private=private, expected=right).passed
    assert run(own_input, private=private, expected=lambda inputs: right).passed
    assert not run(own_input, private=private, expected=wrong).passed


def test_a_failed_check_names_the_wrong_entry_of_a_table():
    right = {"via": "hub", "cost": 0.5}
    result = run(own_input, private={0: right, 1: right | {"cost": 0.75}, 2: right}, expected=right)
    assert result.numbers["worst_agent"] == "1"
    assert result.numbers["worst_entry"] == "0.75 in entry ['cost']; expected 0.5"


def test_expected_still_needs_every_agent():
    with pytest.raises(ScenarioError, match=r"nothing for 2.*None"):
        run(own_input, expected={0: "a", 1: "b"})


def hops(config):
    distance = config.private
    for _ in range(5):
        heard = yield Say(distance, record={"estimate": distance})
        distance = min([distance, *(x + 1 for x in heard.messages.values())])
    return distance


def test_an_unreachable_agent_leaves_the_error_curve_of_the_others():
    graph = nx.DiGraph([(0, 1), (1, 2), (3, 2)])
    overrides = ["environment.values={0 = 0, 1 = inf, 2 = inf, 3 = inf}", "mechanism.expected=[0, 1, 2, inf]"]
    result = run(hops, VIRTUAL, graph, overrides=overrides)
    assert result.passed
    assert result.rounds_to_tolerance == 2  # the farthest node is two hops away
    assert not [notice for notice in result.notices if "record" in notice]


def return_odd_key(config):
    yield Say()
    return {Colour.RED: 1, object(): 2}


async def return_odd_key_async(node):
    return {Colour.RED: 1, object(): 2}


def test_a_key_that_no_result_holds_is_named_with_its_agent():
    with pytest.raises(Exception, match=r"agent [012].*type object"):
        run(return_odd_key)
    with pytest.raises(Exception, match=r"agent [012].*type object"):
        run(return_odd_key_async, VIRTUAL)


def settle_with_copy(config):
    json.dumps(dataclasses.asdict(config))
    config = pickle.loads(pickle.dumps(config))
    while not config.all_settled(True):
        yield Say()
    return config.agent


def test_a_configuration_stays_plain_data():
    assert run(settle_with_copy).values == {0: 0, 1: 1, 2: 2}


def set_precision_first(config):
    def divide():
        yield Say()
        return str(decimal.Decimal(1) / 3)

    decimal.setcontext(decimal.Context(prec=2))
    return divide()


def test_a_function_shares_its_context_with_the_generator_that_it_returns():
    assert run(set_precision_first).values[0] == "0.33"


def test_a_series_whose_labels_name_only_some_agents_is_not_read_by_position():
    pd = pytest.importorskip("pandas")
    expected = pd.Series([5, 6, 7], index=[2, 1, 9])
    assert not run(own_input, private={0: 5, 1: 6, 2: 7}, expected=expected).passed


def test_a_frame_of_numbers_from_a_function_stays_a_matrix():
    frame = pytest.importorskip("pandas").DataFrame([[1.0, 2.0], [3.0, 4.0]])
    private = dict.fromkeys(PATH, frame.to_numpy())
    assert run(own_input, private=private, expected=lambda _: frame).passed
    assert run(own_input, private=private, expected=lambda _: dict.fromkeys(PATH, frame)).passed
