"""A graph file means the same, and is refused alike, in a run, a simulation, ``connect`` and the broker."""

from pathlib import Path

import pytest

import vicinal
from vicinal._cli.entry_point import main

pytestmark = [pytest.mark.broker, pytest.mark.usefixtures("quick")]
FLOW = ",meter,logger,screen\nmeter,0,1,0\nlogger,0,0,1\nscreen,1,0,0\n"  # as networkx saves a matrix
BROKER = ["broker", "--network", "plant", "--at", "mqtt://127.0.0.1", "--graph"]


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(name, text):
    Path(name).write_text(text)
    return name


async def describe(node):
    return node.neighbours, node.in_neighbours, node.out_edges


def connect(graph, name="a", url="mqtt://127.0.0.1:1"):
    return vicinal.connect(url, network="plant", id=name, graph=graph)


@pytest.mark.parametrize("as_path", [str, Path])
def test_a_simulation_reads_a_file_as_a_run_does(as_path):
    file = write("lines.csv", "source,target,ohm,directed\na,b,2,true\nb,c,3,true\nc,a,4,true\n")
    simulated = vicinal.Simulation(as_path(file), describe).run().results
    assert simulated == vicinal.run(file, describe, virtual=True, out=False).values
    assert simulated["a"][:2] == (("b",), ("c",))
    assert simulated["a"][2]["b"]["ohm"] == 2


def test_a_search_takes_a_file_and_its_direction():
    async def agent(node):
        assert node.neighbours == ({"a": "b", "b": "c", "c": "a"}[node.id],)

    file = write("ring.csv", "source,target\na,b\nb,c\nc,a\n")
    with pytest.raises(vicinal.Failure, match=r"AssertionError"):
        vicinal.explore(file, agent, duration=1, steps=100)
    assert vicinal.Simulation(file, agent, directed=True).run().results == dict.fromkeys("abc")


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (FLOW, "its direction matters"),
        ("student,neighbour\na,b\nb,c\n", "If it is a header"),
        ("source,target\na,ben\nBen,c\n", "differ only in letter case"),
        ("source,target\na,b,c\nb,d\n", "has more cells than the header"),
    ],
)
def test_every_call_refuses_what_a_run_refuses(text, cause, capsys):
    file = write("graph.csv", text)
    with pytest.raises(vicinal.ScenarioError, match=cause):
        vicinal.run(file, describe, virtual=True, out=False)
    with pytest.raises(ValueError, match=cause):
        vicinal.Simulation(file, describe)
    with pytest.raises(ValueError, match=cause):
        connect(file)
    assert main([*BROKER, file]) == 2
    assert cause in " ".join(capsys.readouterr().err.split())


@pytest.mark.parametrize(("rows", "receiver"), [("senders", "logger"), ("receivers", "screen")])
async def test_the_advice_on_a_key_can_be_followed(nats, rows, receiver):
    Path("graphs").mkdir()
    with pytest.raises(ValueError, match=r'TOML file.*\[topology\] and file = "flow.csv"'):
        connect(write("graphs/flow.csv", FLOW))
    file = write("graphs/flow.toml", f'[topology]\nfile = "flow.csv"\nrows = "{rows}"\n')
    async with connect(file, "meter", nats.url("a")) as node:
        assert node.neighbours == (receiver,)
        assert await describe(node) == vicinal.Simulation(file, describe).run().results["meter"]
    assert main([*BROKER, file]) == 0
    assert f"topic write plant/meter/to/{receiver}" in Path("logins/mosquitto.acl").read_text()


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ('seed = 3\n[topology]\nedges = [["a", "b"]]\n', r"expected only the table \[topology\]"),
        ('[topology]\ngenerator = "ring"\nagents = 3\n', "expected `file` or `edges`"),
        ('[topology]\nfile = "flow.csv"\nrow = "senders"\n', "did you mean rows"),
    ],
)
def test_a_toml_file_holds_only_a_graph(text, cause):
    with pytest.raises(ValueError, match=cause):
        connect(write("graph.toml", text))


def test_the_notices_of_the_reader_are_given(caplog):
    connect(write("path.mtx", "%%MatrixMarket matrix coordinate pattern symmetric\n3 3 2\n2 1\n3 2\n"), 1)
    assert "its nodes count from 1" in caplog.text


async def test_an_id_may_be_given_as_its_text(nats):
    async with connect(write("seats.csv", "source,target\n1,2\n2,3\n"), "2", nats.url("a")) as node:
        assert (node.id, node.neighbours) == (2, (1, 3))
    async with nats.join("2", [1, 2, 3], user="a") as node:
        assert (node.id, node.neighbours) == (2, (1, 3))
