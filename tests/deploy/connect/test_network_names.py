"""A network may live below the prefix that a shared broker grants."""

import re

import pytest

import vicinal
from tests.deploy.connect.plant import Plant
from tests.ports import choose_free_port
from vicinal._deploy.connect.logins import grant_graph

pytestmark = [pytest.mark.broker, pytest.mark.usefixtures("quick")]
NAMES = ["courses/iot/team7", "ann.lee@example.org/feeds", "a./.b/c..d", "Küche/user|7:x%2F", "to/status/say"]


@pytest.mark.extended(but=["nats-courses/iot/team7"])
@pytest.mark.parametrize("network", NAMES)
async def test_the_rules_of_a_graph_admit_a_network_with_levels(server, network, tmp_path):
    """The nodes are named like the channels in a topic."""
    graph = tmp_path / "graph.csv"
    graph.write_text("source,target\nto,status\n")

    def join(name):
        url = plant.url(f"agent-{name}")
        return vicinal.connect(url, network=network, id=name, graph=graph, store=tmp_path / "state")

    async with Plant(server, list(grant_graph(graph, network).values())) as plant:
        async with join("to") as first, join("status") as second:
            first.store["term"] = 1
            first.send("status", "direct")
            first.broadcast("public")
            second.send("to", "back")
            assert {await second.receive(), await second.receive()} == {("to", "direct"), ("to", "public")}
            assert await first.receive() == ("status", "back")
        async with join("to") as first:
            assert dict(first.store) == {"term": 1}
    (file,) = (tmp_path / "state").rglob("values")
    folder = network.replace("%", "%25").replace("|", "%7C").replace(":", "%3A")
    assert file == tmp_path / "state" / folder / "to" / "values"


@pytest.mark.parametrize(
    "network",
    [
        "",
        "/a",
        "a/",
        "a//b",
        ".",
        "a/../b",
        "a/+",
        "a#",
        "a/*",
        "a/>",
        "$SYS/a",
        "a b",
        "a\0",
        "\udc80",
        "é" * 101,
        7,
    ],
    ids=ascii,
)
def test_a_name_that_a_broker_or_a_folder_cannot_carry_is_refused(network):
    with pytest.raises(ValueError, match=re.escape(f"network: got {network!r:.100}; expected")):
        vicinal.connect("mqtt://127.0.0.1:1", network=network, id="a", neighbours=[])


@pytest.mark.processes
@pytest.mark.extended("starts Python")
async def test_the_broker_and_watch_serve_a_network_with_levels(programs):
    (programs.folder / "team.csv").write_text("source,target\na,b\n")
    network = ["--network", NAMES[1]]
    broker = await programs.vicinal("broker", "--port", choose_free_port(), "--graph", "team.csv", *network)
    await broker.expect("^Serving")
    watch = await programs.vicinal("watch", "logins/recorder.url", *network)
    await watch.expect("^Watching")
    url = "\ufeff" + (programs.folder / "logins/agent-a.url").read_text()  # as Notepad may save it
    async with vicinal.connect(url, network=NAMES[1], id="a", neighbours=["b"]) as node:
        node.send("b", 1)
    await watch.expect(" a -> b  1$")
    assert len(watch.lines) == 2
