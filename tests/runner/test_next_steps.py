"""The step after a first run, such as a study or a search for lies, keeps the arguments of that run."""

import json
import tomllib

import networkx as nx
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.mechanisms import Allocation, Claims, DirectMechanism, Say

PAIR = [(0, 1)]
# 10 sorts before 2 as text. Along the arrows, 10 hears 2 and 3 hears 10.
ARROWS = [(2, 10), (10, 3), (3, 2)]
BIDS = {2: 3.0, 10: 5.0, 3: 1.0}
UTILITIES = {"a": {"theta": -0.5, "sigma": 3.0}, "b": {"theta": -0.5, "sigma": 5.0}}
SHARING = {"utilities": UTILITIES, "capacities": [4]}


class Outbid(DirectMechanism[float]):
    """An agent that bids more than the one it hears wins, and pays that bid and a fee."""

    fee: float = 0.0
    claims = Claims()

    def protocol(self, agent, bid, routes):
        (other,) = (yield Say(bid)).broadcasts.values()
        return Allocation([1.0], payment=other + self.fee) if bid > other else Allocation([0.0])

    def utility(self, value, allocation):
        return value * allocation[0]


async def count_to_six(node):
    if node.id == 0:
        for k in range(6):
            node.send(1, k)
        return None
    return [(await node.receive()).body for _ in range(6)]


def count(config):
    x = 0
    for _ in range(3):
        yield Say(x, record={"x": x})
        x += 1
    return x


@pytest.fixture(autouse=True)
def work_in_a_new_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def list_named(caplog, name):
    notices = (record.args[0] for record in caplog.records if record.args)
    return [notice for notice in notices if getattr(notice, "name", None) == name]


@pytest.mark.parametrize("fifo", [None, False, True])
def test_fifo_keeps_the_order_in_a_virtual_run(fifo):
    received = vicinal.run(PAIR, count_to_six, fifo=fifo, virtual=True, out=False).values[1]
    assert sorted(received) == list(range(6))
    assert (received == sorted(received)) == bool(fifo)


@pytest.mark.parametrize(
    ("arguments", "in_order"), [({"fifo": True}, [1]), ({"grid": {"mechanism.fifo": [False, True]}}, [0, 1])]
)
def test_fifo_keeps_the_order_in_a_sweep(arguments, in_order):
    def measure(result):
        return {"in_order": float(result.values[1] == list(range(6)))}

    table = vicinal.sweep(PAIR, count_to_six, metrics=measure, out=False, library="pyarrow", **arguments)
    assert table["in_order"].to_pylist() == in_order


def test_a_lambda_with_fifo_is_an_async_agent():
    result = vicinal.run(PAIR, lambda node: count_to_six(node), fifo=True, virtual=True, out=False)
    assert result.values[1] == list(range(6))


@pytest.mark.extended("writes a project")
def test_compose_takes_fifo():
    project = vicinal.compose(PAIR, count_to_six, fifo=True, out="project", page=False)
    assert tomllib.loads((project / "scenario.toml").read_text())["mechanism"]["fifo"] is True


@pytest.mark.parametrize("call", [vicinal.run, vicinal.compose])
@pytest.mark.parametrize("faults", [{"faults": {"loss": 0.1}}, {"overrides": {"faults.loss": 0.1}}])
def test_fifo_is_refused_where_processes_would_not_keep_the_order(call, faults):
    with pytest.raises(vicinal.UserError, match=r"fifo: given with faults.*virtual=True"):
        call(PAIR, count_to_six, fifo=True, out="folder", **faults)


@pytest.mark.extended("a whole play of best replies")
@pytest.mark.parametrize("mechanism", [Outbid, {"name": Outbid, "fee": 9.0}], ids=["class", "dict"])
def test_equilibria_have_the_arrows_nodes_and_rules_of_a_run(mechanism, caplog):
    problem = {"private": BIDS, "rules": {"fee": 0.5}}
    result = vicinal.run(nx.DiGraph(ARROWS), mechanism, lockstep=True, out=False, **problem)
    found = vicinal.find_equilibria(nx.DiGraph(ARROWS), mechanism, **problem)
    (equilibrium,) = found
    assert (
        list(equilibrium.payment.items()) == [(2, 1.5), (10, 3.5), (3, 0.0)] == list(result.payment.items())
    )
    assert equilibrium.reports == BIDS
    assert json.loads(json.dumps(found.as_dict()))["equilibria"] == [equilibrium.as_dict()]
    assert not list_named(caplog, "direction")


def test_the_search_for_lies_has_the_arrows_and_nodes_of_a_run():
    # Agent 10 wins against the 3 of agent 2, but pays 3 + 4 for a value of 5. It saves 2 by losing.
    problem = {"private": BIDS, "rules": {"fee": 4.0}, "agents": [10], "runs": 4}
    (finding,) = vicinal.search_false_inputs(nx.DiGraph(ARROWS), Outbid, **problem)
    assert (finding.agent, finding.gain) == (10, 2.0)
    assert finding.as_dict()["agent"] == "10"


@pytest.mark.extended(only=["find_equilibria-graph", "find_equilibria-file"])
@pytest.mark.parametrize("is_file", [False, True], ids=["graph", "file"])
@pytest.mark.parametrize("search", [vicinal.search_false_inputs, vicinal.find_equilibria])
def test_the_keyword_mechanism_keeps_its_direction_with_a_notice(search, is_file, caplog):
    graph = nx.DiGraph(ARROWS)
    if is_file:
        nx.write_graphml(graph, graph := "ring.graphml")
    found = search(graph, mechanism=Outbid, private=BIDS, agents=[10])
    if search is vicinal.find_equilibria:
        assert found[0].payment == {"10": 1.0, "2": 0.0, "3": 0.0}
    else:
        assert found[0].agent == "10"
    (notice,) = list_named(caplog, "direction")
    assert notice.advisory


def test_compare_says_how_to_follow_the_arrows(caplog):
    def sum_payments(graph, **native):
        table = vicinal.compare(graph, Outbid, private=BIDS, lockstep=True, library="pyarrow", **native)
        return table["payments"][0].as_py()

    assert sum_payments(nx.DiGraph(ARROWS).reverse(), native=False) == 1 + 3
    assert not list_named(caplog, "direction")
    assert sum_payments(nx.DiGraph(ARROWS)) == 1
    (notice,) = list_named(caplog, "direction")
    assert "the reversed graph and native=False" in notice


def test_a_search_says_that_it_has_drawn_the_utilities(caplog):
    vicinal.search_false_inputs([("a", "b")], ["a"], 1, mechanism="summary", capacities=[4])
    assert len(list_named(caplog, "random-inputs")) == 1


def test_a_bundled_mechanism_is_named_as_the_second_argument():
    (finding,) = vicinal.search_false_inputs([("a", "b")], "summary", 1, agents=["b"], **SHARING)
    assert (finding.agent, finding.runs) == ("b", 1)


def test_a_misspelt_mechanism_gets_a_suggestion():
    with pytest.raises(vicinal.UserError, match="did you mean summary"):
        vicinal.search_false_inputs([("a", "b")], "sumary", **SHARING)


def test_an_agent_with_the_name_of_a_mechanism_stays_an_agent():
    bids = {"summary": 3.0, "b": 2.0}
    (finding,) = vicinal.search_false_inputs([("summary", "b")], "summary", 1, mechanism=Outbid, private=bids)
    assert finding.agent == "summary"


@pytest.mark.parametrize(
    ("second", "keywords", "message"),
    [
        (count, {}, "DirectMechanism"),
        (0, {}, "a list of agents"),
        (Outbid, {"mechanism": Outbid}, "two mechanisms"),
        ([0], {"agents": [1]}, "multiple values"),
    ],
)
def test_a_search_refuses_other_second_arguments(second, keywords, message):
    with pytest.raises((TypeError, vicinal.UserError), match=message):
        vicinal.search_false_inputs(PAIR, second, private={0: 1.0, 1: 2.0}, **keywords)


def test_rules_join_the_dict_of_a_bundled_mechanism():
    def run(mechanism, **rules):
        return vicinal.run([("a", "b")], mechanism, lockstep=True, out=False, **SHARING, **rules).taxes

    vcg = run({"name": "summary", "payments": "vcg"})
    assert run({"name": "summary"}, rules={"payments": "vcg"}) == vcg != run({"name": "summary"})


def test_the_report_is_what_the_command_shows(capsys):
    result = vicinal.run(nx.DiGraph(ARROWS), Outbid, private=BIDS, lockstep=True, out="run")
    capsys.readouterr()
    assert main(["show", "run"]) == 0
    assert result.report() == capsys.readouterr().out
    assert "payment" in result.report()


def test_a_metric_called_report_wins():
    result = vicinal.run(PAIR, count, lockstep=True, out=False)
    result.numbers["report"] = 7
    assert result.report == 7


@pytest.mark.parametrize(
    ("name", "hint"),
    [("taxes", "payment?"), ("results", "allocation?"), ("kept", "passed?"), ("summary", "result.report()")],
)
def test_a_result_names_what_it_has_in_place_of_an_attribute(name, hint):
    result = vicinal.run(PAIR, Outbid, private={0: 1.0, 1: 2.0}, lockstep=True, out=False)
    with pytest.raises(AttributeError) as refusal:
        getattr(result, name)
    assert hint in str(refusal.value)


def test_a_snapshot_names_results_in_place_of_values():
    with pytest.raises(AttributeError, match="is in results"):
        _ = vicinal.Simulation(PAIR, count_to_six).run().values


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_the_record_can_begin_with_the_first_state(mode):
    vicinal.run(PAIR, count, out="run", **{mode: True})

    def read(**start):
        rows = vicinal.open_run("run").to_frame("pyarrow", of="record", **start).to_pylist()
        return [(row["round"], row["value"]) for row in rows if row["agent"] == 0 and row["name"] == "x"]

    assert read() == [(0, 1), (1, 2)]
    assert read(start=True) == [(-1, 0), (0, 1), (1, 2)]


def test_a_start_that_cannot_be_added_is_not_ignored(caplog):
    result = vicinal.run([("a", "b")], "summary", lockstep=True, out=False, **SHARING)
    with pytest.raises(vicinal.UserError, match='expected of="record"'):
        result.to_frame("pyarrow", start=True)
    assert min(result.to_frame("pyarrow", of="record", start=True)["round"].to_pylist()) >= 0
    assert len(list_named(caplog, "unused-input")) == 1


def test_a_key_that_changes_only_some_results_gets_no_notice(caplog):
    def bid_against(config):
        (other,) = (yield Say(config.private)).broadcasts.values()
        return config.private > other

    options = {"private": lambda bid: {0: bid, 1: 3.0}, "lockstep": True, "out": False}
    vicinal.sweep(PAIR, bid_against, grid={"bid": [1.0, 2.0, 4.0]}, **options)
    assert not list_named(caplog, "unused-input")
    vicinal.sweep(PAIR, bid_against, grid={"bid": [1.0, 2.0]}, **options)
    assert len(list_named(caplog, "unused-input")) == 1


@pytest.mark.parametrize("look_up", [dict.get, dict.__getitem__], ids=["get", "getitem"])
def test_a_grid_may_offer_its_keys_as_attributes(look_up):
    class Settings(dict):
        __getattr__ = look_up

    def degree(config):
        return len((yield Say(1)).broadcasts)

    options = {"lockstep": True, "out": False, "library": "pyarrow"}
    table = vicinal.sweep(lambda n: nx.path_graph(n), degree, Settings(n=[2, 4]), **options)
    assert table["mean"].to_pylist() == [2 / 2, 6 / 4]
