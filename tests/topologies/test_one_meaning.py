"""A problem means the same in a call, a scenario, the command line and a sweep."""

import json
import random
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._authoring.toml_format import format_value

QUICK = {"lockstep": True, "plot": False}
ARROWS = [(0, 1), (1, 2), (2, 3), (3, 0), (0, 2)]
NUMBERS = {0: 1.0, 1: 2.0, 2: 4.0, 3: 9.0}
CONSENSUS = {"environment": {"kind": "consensus", "values": NUMBERS}, "mechanism": {"name": "consensus"}}
LISTED = {"topology": {"edges": ARROWS, "directed": True}}
TRACED = {"record": {"trace": True}}


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def list_senders(config):
    heard = yield vicinal.Say(config.agent)
    return sorted(heard.broadcasts.values())


def weigh_senders(config):
    """Return a number that depends on who sends, and on which input each has."""
    heard = yield vicinal.Say(config.private)
    return sum((sender + 1) * number for sender, number in sorted(heard.broadcasts.items()))


def write(sections, name="problem.toml"):
    plain = json.loads(json.dumps(sections))
    Path(name).write_text("".join(f"{key} = {format_value(x)}\n" for key, x in plain.items()), "utf-8")
    return name


def run_command(scenario, out="command"):
    assert main(["run", scenario, "--lockstep", "--out", out, "--set", "record.plot=false"]) == 0
    return vicinal.open_run(out)


def list_links(result):
    """Return the pairs of sender and receiver between which a traced run has sent messages."""
    rows = result.to_frame("pyarrow", of="messages").to_pylist()
    return sorted({(int(row["sender"]), int(row["receiver"])) for row in rows})


# Drawn problems


def draw_graph(rng, *, directed):
    """Return a strongly connected graph of the nodes 0 to 11, in an order that is not that of their ids."""
    nodes = rng.sample(range(12), 12)
    graph = nx.cycle_graph(nodes, nx.DiGraph if directed else nx.Graph)
    graph.add_edges_from(rng.sample(nodes, 2) for _ in range(8))
    return graph


def draw_function(rng):
    graph = draw_graph(rng, directed=True)
    numbers = {i: rng.randrange(100) for i in graph}
    sections = {"environment": {"values": numbers}, "mechanism": {"agent": f"{__name__}:weigh_senders"}}
    right = {i: sum((j + 1) * numbers[j] for j in graph.predecessors(i)) for i in graph}
    return graph, {"agent": weigh_senders, "private": numbers}, sections, lambda r: r.values, right


def draw_consensus(rng):
    graph = draw_graph(rng, directed=True)
    numbers = {i: rng.uniform(0, 10) for i in graph}
    sections = {"environment": {"kind": "consensus", "values": numbers}, "mechanism": {"name": "consensus"}}
    right = dict.fromkeys(graph, sum(numbers.values()) / 12)
    return graph, {"agent": "consensus", "private": numbers}, sections, lambda r: r.values, right


def draw_goods(rng):
    graph = draw_graph(rng, directed=False)
    utilities = {i: {"theta": -0.5, "sigma": rng.uniform(20, 30)} for i in graph}
    price = (sum(row["sigma"] for row in utilities.values()) - 120) / 12
    sections = {"utilities": {"agents": utilities}, "environment": {"capacities": [120]}}
    sections["mechanism"] = {"name": "summary"}
    arguments = {"agent": "summary", "utilities": utilities, "capacities": [120]}
    right = {i: row["sigma"] - price for i, row in utilities.items()}
    return graph, arguments, sections, lambda r: {i: x for i, (x,) in r.allocation.items()}, right


def draw_matching(rng):
    graph = draw_graph(rng, directed=False)
    side = rng.sample(list(graph), 6)
    others = [i for i in graph if i not in side]
    pairs = dict(zip(side, rng.sample(others, 6), strict=True))
    pairs |= {j: i for i, j in pairs.items()}
    scores = {i: {j: 9 * (j == pairs[i]) for j in (others if i in side else side)} for i in graph}
    mechanism, problem = {"name": "apex-matching", "rounds": 50}, {"side": side, "scores": scores}
    sections = {"environment": {"kind": "partners", **problem}, "mechanism": mechanism}
    right = {i: pairs[i] for i in graph}
    return graph, {"agent": mechanism, "environment": problem}, sections, read_partners, right


def read_partners(result):
    return {i: int(partner) for i, partner in result.drawn_names.items()}


@pytest.mark.extended(only=["0-draw_function", "0-draw_consensus"])
@pytest.mark.parametrize("draw", [draw_function, draw_consensus, draw_goods, draw_matching])
@pytest.mark.parametrize("seed", range(2))
def test_a_drawn_problem_has_one_answer_however_it_arrives(seed, draw):
    graph, arguments, sections, read, right = draw(random.Random(seed))
    topology = {"nodes": list(graph), "edges": list(graph.edges), "directed": graph.is_directed()}
    scenario = write({"topology": topology, **sections})
    call = vicinal.run(graph, **arguments, **QUICK)
    answer = read(call)
    assert list(answer) == list(graph)
    assert answer == pytest.approx(right, abs=1e-3)  # the mechanisms stop near the answer
    for result in (vicinal.run(scenario, **QUICK), run_command(scenario)):
        assert (list(read(result).items()), result.rounds) == (list(answer.items()), call.rounds)

    def measure(result):
        return {f"node {i}": x for i, x in read(result).items()}

    options = {"metrics": measure, "lockstep": True, "jobs": 1, "library": "pyarrow"}
    for table in (vicinal.sweep(graph, **arguments, **options), vicinal.sweep(scenario, **options)):
        (row,) = table.to_pylist()
        assert ({i: row[f"node {i}"] for i in graph}, row["rounds"]) == (answer, call.rounds)


# Arrows


def test_a_mechanism_from_the_command_line_sends_along_the_arrows():
    assert list_links(run_command(write(LISTED | CONSENSUS | TRACED))) == sorted(ARROWS)


def test_the_arrows_of_a_file_that_a_scenario_names_carry_messages():
    Path("ring.dot").write_text("digraph {" + "; ".join(f"{a} -> {b}" for a, b in ARROWS) + "}")
    scenario = write({"topology": {"file": "ring.dot"}} | CONSENSUS | TRACED)
    assert list_links(vicinal.run(scenario, **QUICK)) == sorted(ARROWS)


def test_changing_graphs_point_the_same_way_as_the_graph():
    mechanism = {"name": "consensus", "graphs": [ARROWS[:2], ARROWS[2:]]}
    assert vicinal.run(nx.DiGraph(ARROWS), mechanism, private=NUMBERS, **QUICK).passed


@pytest.mark.extended("traces a long run")
def test_compare_sends_along_the_arrows():
    utilities = {i: {"theta": -0.5, "sigma": 20.0 + i} for i in range(4)}
    problem = {"utilities": utilities, "capacities": [12], "overrides": {"record.trace": True}}
    vicinal.compare(nx.DiGraph(ARROWS), ["private-goods"], **problem, lockstep=True, out="runs")
    assert list_links(vicinal.open_run("runs/private-goods")) == sorted(ARROWS)


def test_a_stored_graph_keeps_its_arrows_for_a_function():
    vicinal.run(nx.DiGraph(ARROWS), "consensus", private=NUMBERS, out="run", **QUICK)
    result = vicinal.run("run/scenario.json", list_senders, private=NUMBERS, **QUICK)
    assert result.values == {0: [3], 1: [0], 2: [0, 1], 3: [2]}


@pytest.mark.parametrize("file", ["resolved.json", "scenario.toml"])
def test_a_run_of_version_0_20_keeps_its_links_when_it_is_repeated(file):
    # That version read the edges of this scenario as [receiver, sender].
    stored = Path(__file__).parent / "directed_run_of_0_20"
    result = vicinal.run(stored / file, trace=True, **QUICK)
    assert list_links(result) == sorted((sender, receiver) for receiver, sender in ARROWS)
    assert list_links(vicinal.run(Path(result.run_dir, "resolved.json"), **QUICK)) == list_links(result)
    meta = json.loads((stored / "meta.json").read_text())
    assert load_scenario(stored / "resolved.json").hash == meta["hash"]


# Matrices

MATRIX_FILES = {
    "ring.mtx": "%%MatrixMarket matrix coordinate pattern general\n3 3 3\n1 2\n2 3\n3 1\n",
    "ring.csv": ",1,2,3\n1,0,1,0\n2,0,0,1\n3,1,0,0\n",
}
SENDERS_BY_ROWS = {"senders": {1: [3], 2: [1], 3: [2]}, "receivers": {1: [2], 2: [3], 3: [1]}}


@pytest.mark.parametrize("file", MATRIX_FILES)
@pytest.mark.parametrize("rows", SENDERS_BY_ROWS)
def test_own_agents_get_a_matrix_file_only_with_its_direction(file, rows):
    Path(file).write_text(MATRIX_FILES[file])
    scenario = write({"topology": {"file": file}, "mechanism": {"agent": f"{__name__}:list_senders"}})
    for call in ((file, list_senders), (scenario,)):
        with pytest.raises(ScenarioError, match=r'topology\.rows: missing.*"senders".*"receivers"'):
            vicinal.run(*call, **QUICK)
        result = vicinal.run(*call, overrides={"topology.rows": rows}, **QUICK)
        assert result.values == SENDERS_BY_ROWS[rows]


def test_unequal_weights_need_a_direction_too():
    Path("pair.csv").write_text(",a,b\na,0,1\nb,2,0\n")
    with pytest.raises(ScenarioError, match=r"topology\.rows: missing"):
        vicinal.run("pair.csv", list_senders, **QUICK)


@pytest.mark.parametrize(("rows", "first"), [(None, (1, 3)), ("senders", (1, 2))])
def test_for_a_mechanism_a_row_listens_unless_the_key_says_otherwise(rows, first):
    Path("ring.csv").write_text(MATRIX_FILES["ring.csv"])
    options = {"overrides": {"topology.rows": rows} if rows else {}, "trace": True, **QUICK}
    result = vicinal.run("ring.csv", "consensus", private={1: 1, 2: 2, 3: 6}, **options)
    assert list_links(result)[0] == first


def test_the_direction_of_rows_is_refused_for_other_files():
    Path("lines.csv").write_text("from,to\na,b\n")
    with pytest.raises(ScenarioError, match=r"topology\.rows: given for .*only with a matrix"):
        vicinal.run("lines.csv", list_senders, overrides={"topology.rows": "senders"}, **QUICK)


# Nodes


def test_consensus_in_a_scenario_returns_numbers():
    assert {type(x) for x in vicinal.run(write(LISTED | CONSENSUS), **QUICK).values.values()} == {float}


def test_the_table_of_a_command_names_the_agents_as_that_of_a_call():
    edges, numbers = [["New York", "Köln"], ["Köln", "Bonn"]], {"New York": 1.0, "Köln": 2.0, "Bonn": 6.0}
    sections = CONSENSUS | {"environment": {"kind": "consensus", "values": numbers}}
    stored = run_command(write({"topology": {"edges": edges}} | sections))
    assert stored.to_csv() == vicinal.run(edges, "consensus", private=numbers, **QUICK).to_csv()


def test_a_scenario_with_a_table_keeps_its_listed_nodes():
    rows = "".join(f"{i},-0.5,{20 + i}\n" for i in range(12))
    Path("houses.csv").write_text(f"agent,theta,sigma\n{rows}")
    sections = {"topology": {"edges": list(nx.path_graph(12).edges)}, "utilities": {"file": "houses.csv"}}
    sections |= {"environment": {"capacities": [120]}, "mechanism": {"name": "summary"}}
    assert list(vicinal.run(write(sections), **QUICK).allocation) == list(range(12))


@pytest.mark.parametrize("agents", [[9, 10, 2], ["New York", "Köln", "Bonn"]], ids=["numbers", "names"])
def test_the_agents_of_links_keep_their_names_and_order(agents):
    valuations = {i: {"family": "log", "w": w, "s": 0} for i, w in zip(agents, (1, 2, 3), strict=True)}
    environment = {"kind": "network", "links": {"line": {"capacity": 6, "agents": agents}}}
    environment["valuations"] = {"agents": valuations}
    sections = {"topology": {"links": "complete"}, "mechanism": {"name": "unicast"}}
    scenario = write(sections | {"environment": environment})
    result = vicinal.run(scenario, **QUICK)
    assert [result.allocation[i][0] for i in agents] == pytest.approx([1, 2, 3], rel=1e-3)
    assert list(result.allocation) == list(vicinal.open_run(result.run_dir).allocation) == agents
    assert list(vicinal.run(load_scenario(scenario), seed=1, **QUICK).allocation) == agents


def test_compare_refuses_a_graph_without_utilities():
    with pytest.raises(ScenarioError, match="utilities: missing"):
        vicinal.compare(nx.path_graph(4), ["summary"], capacities=[3], lockstep=True)


# Lists of partners. As text, the ids of the second side are in the order 10, 11, 6, 7, 8, 9.

WISHES = {i: [9 * (k == i % 6) for k in range(6)] for i in range(12)}
PAIRS = {i: (i + 6) % 12 for i in range(12)}
MATCHING = {
    "topology": {"edges": list(nx.path_graph(12).edges)},
    "mechanism": {"name": "apex-matching", "rounds": 20},
    "environment": {"kind": "partners", "side": list(range(6))},
}
BY_PARTNER = {i: {j: 9 * (j == PAIRS[i]) for j in range(12) if j // 6 != i // 6} for i in range(12)}


def with_scores(scores):
    return write(MATCHING | {"environment": MATCHING["environment"] | {"scores": scores}})


def test_lists_that_have_two_orders_are_refused_and_tables_by_partner_give_the_pairs_of_a_call():
    problem = {"side": list(range(6)), "scores": WISHES}
    call = vicinal.run(nx.path_graph(12), MATCHING["mechanism"], environment=problem, **QUICK)
    with pytest.raises(ScenarioError, match=r"environment\.scores: .*order.*by partner"):
        load_scenario(with_scores(WISHES))
    assert read_partners(vicinal.run(with_scores(BY_PARTNER), **QUICK)) == read_partners(call) == PAIRS


def test_scores_by_partner_on_a_graph_file_can_be_loaded_again():
    nx.write_edgelist(nx.path_graph(12), "path.edgelist", data=False)
    loaded = load_scenario(with_scores(BY_PARTNER), {"topology": {"file": "path.edgelist"}})
    assert read_partners(vicinal.run(loaded, seed=1, **QUICK)) == PAIRS


def test_a_table_by_partner_must_name_the_whole_other_side():
    with pytest.raises(ScenarioError, match=r"environment\.scores\.0: got scores for 6, 1; .*each of 10, 11"):
        load_scenario(with_scores(BY_PARTNER | {0: {6: 1, 1: 2}}))


@pytest.mark.parametrize("as_argument", [False, True])
def test_a_file_of_scores_must_name_the_partners_if_the_order_is_unclear(as_argument):
    def run(header, rows):
        lines = [["agent", *header], *([i, *row] for i, row in rows.items())]
        Path("wishes.csv").write_text("".join(",".join(map(str, line)) + "\n" for line in lines))
        if as_argument:
            return vicinal.run(write(MATCHING), utilities="wishes.csv", **QUICK)
        return vicinal.run(write(MATCHING | {"utilities": {"file": "wishes.csv"}}), **QUICK)

    with pytest.raises(ScenarioError, match=r"utilities: .*order.*columns that name the partners"):
        run("abcdef", WISHES)
    named = {i: [row.get(j, "") for j in range(12)] for i, row in BY_PARTNER.items()}
    assert read_partners(run(range(12), named)) == PAIRS
