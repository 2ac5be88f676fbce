"""Test ``vicinal.run(graph, agent)``: each kind of call, and its results."""

import pickle
import pydoc
import random
import re
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.runner.run_call_agents import ShareBySenders, collect_async, collect_in_rounds, read_own_copy
from vicinal._results.judge.node_keys import has_same_keys_as_any
from vicinal.agents import Register, linearizable
from vicinal.interface import plugins
from vicinal.mechanisms.testing import round_number_case
from vicinal.node._values.nodes import key_to_json
from vicinal.runner.testing import assert_same_in_all_modes
from vicinal.topologies._python_api.from_python import scenario_from_arguments

# As text, 10 precedes 2, so neither list has the order of its ids.
NODES = {"integers": [2, 10, 1], "tuples": [(2, 0), (10, 0), (1, 5)]}
IN_PROCESSES = [pytest.mark.broker, pytest.mark.processes, pytest.mark.extended("starts processes")]
GRAPHS = [(kind, is_directed) for kind in NODES for is_directed in (False, True)]
VIRTUAL_CASES = [(*graph, {"virtual": True}) for graph in GRAPHS]
PROCESS_CASES = [
    pytest.param(*graph, {"hosts": 1}, marks=IN_PROCESSES)
    for graph in (("integers", True), ("tuples", False))
]
CASES = [*((*graph, {"lockstep": True}) for graph in GRAPHS), *VIRTUAL_CASES, *PROCESS_CASES]


@pytest.fixture(autouse=True)
def _work_in_temporary_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))  # for the agents' processes


def build_graph(kind, is_directed):
    """Return a path, or a cycle of arrows with one arrow back, which differs from its reverse."""
    a, b, c = NODES[kind]
    return nx.DiGraph([(a, b), (b, c), (c, a), (b, a)]) if is_directed else nx.Graph([(a, b), (b, c)])


def draw_numbers(graph):
    generator = random.Random(47)
    return {node: generator.uniform(1, 9) for node in graph}


def list_senders_numbers(graph, numbers):
    return {node: {j: numbers[j] for j in graph.to_directed().predecessors(node)} for node in graph}


@pytest.mark.parametrize(("kind", "is_directed", "mode"), CASES, ids=str)
def test_a_function_in_rounds_hears_along_the_arrows(kind, is_directed, mode):
    graph = build_graph(kind, is_directed)
    given = {"private": draw_numbers(graph), "seed": 5, **mode}
    result = vicinal.run(graph, collect_in_rounds, **given)
    assert result.values == list_senders_numbers(graph, given["private"])
    assert list(result.values) == list(graph)


@pytest.mark.parametrize(("kind", "is_directed", "mode"), [*VIRTUAL_CASES, *PROCESS_CASES], ids=str)
def test_an_async_agent_hears_along_the_arrows(kind, is_directed, mode):
    graph = build_graph(kind, is_directed)
    given = {"private": draw_numbers(graph), "seed": 5}
    result = vicinal.run(graph, collect_async, duration=20, **given, **mode)
    if "virtual" in mode:
        simulated = vicinal.Simulation(graph, collect_async, duration=20, **given).run()
        assert (result.ended_at, result.values) == (simulated.now, simulated.results)
    assert result.values == list_senders_numbers(graph, given["private"])
    assert list(result.values) == list(graph)


def predict_answer(mechanism, graph, numbers):
    mean = np.mean(list(numbers.values()))
    if mechanism == "consensus":
        return [mean] * len(graph)
    if mechanism == "private-goods":  # each agent's marginal utility is its number less its share
        return [numbers[node] - mean + 9 / len(graph) for node in graph]
    heard = list_senders_numbers(graph, numbers)
    return [np.mean([numbers[node], *heard[node].values()]) for node in graph]


@pytest.mark.parametrize(("kind", "is_directed", "mode"), CASES, ids=str)
@pytest.mark.parametrize("mechanism", ["consensus", "private-goods", ShareBySenders])
def test_a_mechanism_gives_its_answer_by_node_in_the_order_of_the_graph(mechanism, kind, is_directed, mode):
    graph = build_graph(kind, is_directed)
    numbers = draw_numbers(graph)
    given = {"overrides": {"stopping.tolerance": 1e-2}, "seed": 5, **mode}
    if mechanism == "private-goods":
        given |= {
            "utilities": {i: {"theta": -0.5, "sigma": x} for i, x in numbers.items()},
            "capacities": [9],
        }
    else:
        given["private"] = numbers
    result = vicinal.run(graph, mechanism, **given)
    assert result.passed

    name = "values" if mechanism == "consensus" else "allocation"
    expected = predict_answer(mechanism, graph, numbers)
    for shown in (result, vicinal.open_run(result.run_dir), pickle.loads(pickle.dumps(result))):
        assert list(getattr(shown, name)) == list(graph)
        assert np.ravel(list(getattr(shown, name).values())) == pytest.approx(expected, abs=0.1)


def test_consensus_follows_the_arrows():
    graph = nx.cycle_graph(8, create_using=nx.DiGraph)
    graph.add_edges_from([(0, 2), (0, 4), (3, 1), (7, 3)])
    links = nx.to_numpy_array(graph).T + np.eye(8)
    theory = np.sort(abs(np.linalg.eigvals(links / links.sum(axis=0))))[-2]  # 0.644, and 0.770 in reverse
    result = vicinal.run(graph, "consensus", private={i: i for i in graph}, lockstep=True)
    assert result.second_eigenvalue == pytest.approx(theory)
    assert result.expected == 3.5
    assert result.notices == []


def test_row_i_of_a_matrix_says_whom_i_listens_to():
    matrix = np.array([[0, 1, 1], [0, 0, 1], [1, 0, 0]])
    given = {"private": {0: 0.0, 1: 3.0, 2: 9.0}, "lockstep": True, "warn": lambda text: None}
    assert vicinal.run(matrix, ShareBySenders, **given).allocation == {0: [4.0], 1: [6.0], 2: [4.5]}


def test_consensus_on_vectors_keeps_lists():
    result = vicinal.run([(0, 1)], "consensus", private={0: [1, 2], 1: [3, 6]}, lockstep=True)
    assert result.values[0] == pytest.approx([2, 4], abs=0.01)


@pytest.mark.extended(but=["proportional-network"])
@pytest.mark.parametrize("name", [*plugins.mechanism_names(), "vcg"])
def test_a_bundled_mechanism_declares_each_of_its_numbers_by_agent(name):
    scenario = round_number_case("summary" if name == "vcg" else name).scenario(3.0, 7.0)
    if name == "vcg":
        scenario["mechanism"]["payments"] = "vcg"
    if name.startswith("apex"):
        scenario["mechanism"] |= {"rounds": 12, "max_gain": 0.9}
    # Give each agent the node (id,), as a call with such a graph would.
    loaded = scenario_from_arguments(scenario)
    agents = loaded.agents
    scenario["topology"] = loaded.resolved()["topology"]
    scenario["topology"]["native_nodes"] = [[agent, key_to_json((agent,))] for agent in reversed(agents)]
    result = vicinal.run(scenario, lockstep=True, plot=False, warn=lambda text: None)
    assert result.passed
    by_link = {"prices", "used"} if name in ("trading-post", "proportional-network") else set()
    keyed = 0
    for number in {*result.numbers, *result.family._strategy_fields} - by_link:
        value = getattr(result, number)
        if isinstance(value, dict | list):
            assert not [key for key in value if key in agents], number
            nodes = [key for key in value if isinstance(key, tuple)]
            assert isinstance(value, list) or nodes == sorted(nodes, reverse=True), number
            keyed += bool(nodes)
    assert keyed


class WithOwnNumbers(ShareBySenders):
    def judge(self, run):
        return {**super().judge(run), "by_agent": {"10": 1.0, "2": 2.0}, "by_room": {"2": 3.0, "3": 4.0}}


def test_a_number_of_a_users_judge_is_keyed_by_node_only_if_its_keys_are_the_agents():
    result = vicinal.run([(2, 10)], WithOwnNumbers, private={2: 1.0, 10: 3.0}, lockstep=True)
    assert list(result.by_agent.items()) == [(2, 2.0), (10, 1.0)]
    assert result.by_room == {"2": 3.0, "3": 4.0}


def test_a_number_may_have_the_keys_of_all_agents_or_of_those_that_finished():
    everyone, finished = {"2": 2, "10": 10}, {"2": [1.0]}
    assert has_same_keys_as_any({"10": 0.5, "2": 0.5}, [everyone, finished])
    assert has_same_keys_as_any({"2": 0.5}, [everyone, finished])
    assert not has_same_keys_as_any({"10": 0.5}, [everyone, finished])


def test_prices_of_items_that_are_named_like_the_agents_keep_their_names():
    scores = {1: {"0": 1, "1": 5}, 0: {"0": 4, "1": 2}}
    result = vicinal.run([(1, 0)], "apex-allocation", utilities=scores, rules={"rounds": 12}, lockstep=True)
    assert set(result.prices) == {"0", "1"}
    assert list(result.drawn_names.items()) == [(1, "1"), (0, "0")]


@pytest.mark.parametrize("side", [None, [(2,), (10,)]])
@pytest.mark.parametrize("form", ["lists", "named", "environment"])
def test_a_matching_counts_partners_in_the_order_of_the_graph(side, form):
    graph = nx.path_graph([(2,), (10,), (1,), (9,)])
    # Each likes best the partner at its own position. By id, the first side has the opposite order, so
    # reading lists by id would swap the pairs, since the second side has the stronger preferences.
    scores = {(2,): [5, 1], (10,): [1, 5], (1,): [50, 1], (9,): [1, 50]}
    if form == "named":
        partners = {node: list(graph)[2:] if k < 2 else list(graph)[:2] for k, node in enumerate(graph)}
        scores = {node: dict(zip(partners[node], row, strict=True)) for node, row in scores.items()}
    environment = {"side": side} if side else {}
    if form == "environment":
        given = {"environment": {**environment, "scores": scores}}
    else:
        given = {"environment": environment or None, "utilities": scores}
    result = vicinal.run(graph, {"name": "apex-matching", "rule": "total"}, **given, lockstep=True)
    assert result.drawn_names == {(2,): (1,), (10,): (9,), (1,): (2,), (9,): (10,)}
    assert result.drawn == {(2,): 0, (10,): 1, (1,): 0, (9,): 1}
    assert result.allocation[9,][:2] == [0, 1]


@pytest.mark.parametrize("argument", ["environment", "utilities"])
@pytest.mark.parametrize(("listed", "order"), [([2, 10], {"order": [10, 2]}), ([10, 2], {})])
def test_a_game_names_nodes_also_in_the_order_of_its_players(listed, order, argument):
    # Both get 1 if the first player, who is 10, goes left and the second goes right.
    player = {"types": ["t"], "prior": [1], "actions": ["left", "right"], "rewards": [[[[0.5, 1], [0, 0.5]]]]}
    players, game = dict.fromkeys(listed, player), {"kind": "typed-game", "stages": 1, **order}
    given = {"environment": game, "utilities": players}
    if argument == "environment":
        given = {"environment": {**game, "players": players}}
    result = vicinal.run([(2, 10)], "dynamic-game", **given, lockstep=True)
    played = {row["agent"]: row["action"] for row in result.equilibrium if row["probability"] == 1}
    assert played == {10: "left", 2: "right"}


@pytest.mark.parametrize("argument", ["environment", "utilities"])
def test_a_player_whose_name_is_no_id_keeps_its_place(argument):
    player = {"types": ["t"], "prior": [1], "actions": ["left", "right"], "rewards": [[[[0.5, 1], [0, 0.5]]]]}

    def play(*listed):
        players, game = dict.fromkeys(listed, player), {"kind": "typed-game", "stages": 1}
        given = {"environment": game, "utilities": players}
        if argument == "environment":
            given = {"environment": {**game, "players": players}}
        result = vicinal.run([listed], "dynamic-game", **given, lockstep=True)
        return {row["agent"]: row["action"] for row in result.equilibrium if row["probability"] == 1}

    assert play("Acme Ltd", "Zed") == {"Acme Ltd": "left", "Zed": "right"}
    with pytest.raises(vicinal.ScenarioError, match=r'order: missing.*\["zoë", "anna"\] as they are listed'):
        play("zoë", "anna")


@pytest.mark.parametrize("key", ["agent", "function", "links", "faults", "duration"])
@pytest.mark.parametrize("is_whole", [False, True])
def test_a_mechanism_that_an_override_names_keeps_its_own_keys(key, is_whole):
    name = "tests.runner.run_call_agents:WithKeysOfTheDoor"
    scenario = {
        "topology": {"edges": [["a", "b"]]},
        "environment": {"kind": "private-inputs", "values": {"a": 1.0, "b": 2.0}},
    }
    if is_whole:
        scenario["mechanism"] = {"agent": "replaced:function"}
    naming = {"mechanism": {"name": name}} if is_whole else {"mechanism.name": name}
    loaded = scenario_from_arguments(scenario, overrides={**naming, f"mechanism.{key}": "mine"})
    assert getattr(loaded.spec.mechanism, key) == "mine"


def test_a_mechanisms_frame_and_errors_name_nodes():
    graph = build_graph("tuples", False)
    numbers = draw_numbers(graph)
    with pytest.raises(vicinal.ScenarioError, match="private: 7 is not a node"):
        vicinal.run(graph, "consensus", private={**numbers, 7: 1.0}, lockstep=True)
    with pytest.raises(vicinal.ScenarioError, match="expected the preferences as utilities="):
        vicinal.run(graph, "summary", private=numbers, capacities=[1], lockstep=True)
    frame = vicinal.run(graph, "consensus", private=numbers, lockstep=True).to_frame("pandas")
    assert list(frame["agent"]) == list(graph)
    del numbers[10, 0]
    with pytest.raises(vicinal.ScenarioError, match=r"nothing for \(10, 0\).*private="):
        vicinal.run(graph, "consensus", private=numbers, lockstep=True)


@pytest.mark.parametrize(("mechanism", "argument"), [("consensus", "private="), ("summary", "utilities=")])
def test_inputs_are_not_drawn_at_random(mechanism, argument):
    capacities = [1] if mechanism == "summary" else None
    with pytest.raises(vicinal.ScenarioError, match=argument):
        vicinal.run(nx.path_graph(2), mechanism, capacities=capacities, lockstep=True)


@pytest.mark.parametrize(
    ("neighbours", "count"), [({"server": ["a", "b"]}, 0), ({"a": ["b"], "b": ["c"], "c": ["a"]}, 1)]
)
def test_run_and_simulation_agree_on_a_dict_of_neighbours(neighbours, count, caplog):
    result = vicinal.run(neighbours, collect_async, virtual=True, warn=lambda text: None)
    assert len(result.notices) == count
    assert vicinal.Simulation(neighbours, collect_async).run().results == result.values
    assert caplog.text.count("as a neighbour but not the reverse") == count


def nobody_reads(net):
    return not any("has_read" in state for state in net.states.values())


@pytest.mark.parametrize("mode", [{"virtual": True}, pytest.param({"hosts": 1}, marks=IN_PROCESSES)])
def test_a_broken_condition_raises_a_whole_failure(mode):
    graph, conditions = build_graph("tuples", False), [linearizable(Register())]
    with pytest.raises(vicinal.Failure) as caught:
        vicinal.run(graph, read_own_copy, eventually=conditions, overrides="seed=7", trace=True, **mode)
    failure = caught.value
    assert (failure.check, failure.seed) == ("linearizable(Register(initial=None))", 7)
    assert failure.time >= 0.25
    assert failure.reason.startswith("no order explains")
    assert "as (10, 0)" in failure.diagram
    assert failure.diagram in str(failure)
    failure.save_page("failure.html")
    assert "hello" in Path("failure.html").read_text()


def test_the_check_of_a_history_is_called_linearizable():
    conditions = [linearizable(Register()), linearizable(Register())]
    result = vicinal.run([(0, 1)], read_own_copy, eventually=conditions, virtual=True, warn=lambda text: None)
    for shown in (result, vicinal.open_run(result.run_dir)):
        assert [check.name for check in shown.checks] == ["linearizable", "linearizable"]


def test_always_fails_in_virtual_time_and_is_refused_in_processes():
    graph = build_graph("tuples", False)
    crash = {"event": [{"kind": "crash", "agents": [(1, 5)], "at": 0.1}]}
    with pytest.raises(vicinal.Failure, match=r"^nobody_reads at 0\.25") as caught:
        vicinal.run(graph, read_own_copy, always=iter([nobody_reads]), faults=crash, virtual=True)
    assert caught.value.faults["event"][0]["kind"] == "crash"
    with pytest.raises(vicinal.UserError, match="virtual=True"):
        vicinal.run(graph, read_own_copy, always=[nobody_reads])


def test_a_condition_on_rounds_raises_but_expected_does_not():
    given = {"private": {0: 1, 1: 2}, "lockstep": True}
    with pytest.raises(vicinal.Failure, match="does not hold for the results"):
        vicinal.run([(0, 1)], collect_in_rounds, eventually=[lambda net: net.results[0] == {}], **given)
    assert not vicinal.run([(0, 1)], collect_in_rounds, expected={0: {1: 3}, 1: {0: 1}}, **given).passed


@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.extended("starts processes")
def test_the_comparison_of_modes_asserts_its_conditions():
    with pytest.raises(vicinal.Failure):
        assert_same_in_all_modes([(0, 1)], collect_in_rounds, eventually=[lambda net: not net.results])


def test_a_passing_async_run_has_a_trace():
    result = vicinal.run([(0, 1)], collect_async, duration=3, virtual=True, trace=True)
    assert sorted(result.to_frame("pyarrow", of="messages")["sender"].to_pylist()) == [0, 1]


def test_a_scenario_without_a_name_keeps_its_inputs_and_takes_expected():
    Path("echo_input.py").write_text(
        "import vicinal\n\ndef echo(config):\n    yield vicinal.Say(None)\n    return config.private\n"
    )
    Path("echo.toml").write_text('topology.edges = [[0, 1]]\n[mechanism]\nagent = "echo_input:echo"\n')
    inputs = {0: {3: (1, 2)}, 1: np.arange(2)}
    result = vicinal.run("echo.toml", private=inputs, expected=inputs, lockstep=True, plot=False)
    assert result.passed
    assert result.values[0] == {3: (1, 2)}
    assert isinstance(result.values[1], np.ndarray)


def test_compare_points_to_plot():
    result = vicinal.run([(0, 1)], collect_in_rounds, lockstep=True)
    for arguments in ([[result, result]], [result, result], [[(0, 1)], {"mine": collect_in_rounds}]):
        with pytest.raises(vicinal.UserError, match=r"vicinal\.plot"):
            vicinal.compare(*arguments)


def test_the_help_of_run_is_short_and_shows_no_former_spelling():
    text = pydoc.plain(pydoc.render_doc(vicinal.run))
    assert len(pydoc.getdoc(vicinal.run).splitlines()) <= 97
    assert re.findall(r"native|keep_arrays|(?:protocol|mechanism)[=:] ", text) == []


def test_a_class_in_rounds_is_refused_with_a_call_that_works():
    class InRounds:
        def run(self, config):
            yield vicinal.Say(1)
            return config.agent

    with pytest.raises(
        vicinal.ScenarioError, match=r"run yields.*lambda config: InRounds\(\)\.run\(config\)"
    ):
        vicinal.run([(0, 1)], InRounds, lockstep=True)
    assert vicinal.run([(0, 1)], lambda config: InRounds().run(config), lockstep=True).values == {0: 0, 1: 1}


def test_a_loss_for_each_direction_of_an_undirected_table_names_the_key_to_set():
    Path("radio.csv").write_text("src,dst,loss\na,b,0.1\nb,a,0.4\nb,c,0.2\nc,a,0.3\n")
    with pytest.raises(vicinal.ScenarioError, match=r"links\.loss.*topology\.directed = true"):
        vicinal.run("radio.csv", collect_in_rounds, links={"loss": "loss"}, lockstep=True)


@pytest.mark.parametrize("guess", ["compose", "docker"])
def test_a_guess_at_containers_points_to_compose(guess):
    with pytest.raises(TypeError, match=r"vicinal\.compose\(graph, agent"):
        vicinal.run([(0, 1)], collect_in_rounds, **{guess: True})
