"""Connected nodes exchange messages as simulated ones do, and no peer can crash them."""

import asyncio
import importlib
import sys
from dataclasses import dataclass

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.deploy.connect.plant import WAIT, Plant, exchange, until
from vicinal.broker import codec

pytestmark = [pytest.mark.broker, pytest.mark.usefixtures("quick")]
NOWHERE = "mqtt://127.0.0.1:1"  # never contacted, since no block is entered


@dataclass
class BoilerGauge:
    celsius: float


def encode(body, sender="b", kind="async", network="plant"):
    return codec.encode(codec.Prefix(network, sender, 0), 0, 0, kind, body, None)


@pytest.mark.extended(but=["nats-builtin"])
async def test_nodes_send_broadcast_and_call(plant, library):
    async with plant.join("a", client=library) as a, plant.join("b", client=library) as b:
        a.send("b", BoilerGauge(21.5))
        a.broadcast([1, (2, 3)])
        assert await b.receive() == ("a", BoilerGauge(21.5))
        assert await b.receive() == ("a", [1, (2, 3)])
        call = asyncio.create_task(a.call("b", "ping"))
        b.reply(await b.receive(), "pong")
        assert await call == "pong"


async def test_a_node_has_its_inputs_and_the_users_own_names(nats):
    first, second = (0, 1), "Kessel süd/2"
    both = [first, second]
    async with (
        nats.join(first, both, user="a", private=3, rules={"n": 2}) as a,
        nats.join(second, both, user="b") as b,
    ):
        assert (a.id, a.neighbours, a.private, a.rules) == (first, (second,), 3, {"n": 2})
        a.send(second, "hello")
        assert await b.receive() == (first, "hello")


@pytest.mark.extended("imports the simulator")
async def test_a_graph_gives_the_directions_and_attributes_that_a_simulation_has(nats):
    graph = nx.DiGraph([("a", "b", {"ohm": 2.0}), ("b", "c"), ("c", "a")])

    async def describe(node):
        return node.neighbours, node.in_neighbours, node.out_edges

    simulated = vicinal.Simulation(graph, describe).run().results["a"]
    async with vicinal.connect(nats.url("a"), network="plant", id="a", graph=graph) as node:
        assert await describe(node) == simulated == (("b",), ("c",), {"b": {"ohm": 2.0}})


async def test_the_last_step_leaves_if_the_block_ends_normally_and_not_after_an_exception(nats):
    async with nats.join("b") as b:
        with pytest.raises(KeyError):  # noqa: PT012
            async with nats.join("a") as a:
                a.send("b", "lost")
                raise KeyError
        async with nats.join("a") as a:
            a.send("b", "goodbye")
        assert await b.receive() == ("a", "goodbye")


async def test_a_timeout_of_the_block_stays_a_timeout(nats):
    with pytest.raises(TimeoutError):
        async with nats.join("a") as a, asyncio.timeout(0):
            await a.receive()


async def test_a_message_from_a_thread_or_after_the_end_is_refused(nats):
    async with nats.join("a") as a:
        with pytest.raises(RuntimeError, match="only on its event loop"):
            await asyncio.to_thread(a.send, "b", 1)
    with pytest.raises(vicinal.UserError, match="has disconnected"):
        a.send("b", 1)
    with pytest.raises(vicinal.UserError, match="has disconnected"):
        await a.receive()


async def test_two_starts_draw_different_random_numbers(nats):
    async with nats.join("a") as first:
        pass
    async with nats.join("a") as second:
        assert first.random.random() != second.random.random()


async def test_what_a_node_cannot_read_is_dropped_with_one_warning_for_each_cause(nats, caplog):
    unreadable = [
        b"",
        b'{"celsius": 21.5}',
        encode(1, sender="c"),
        encode(1, network="elsewhere"),
        encode(1, kind="later"),
        encode(("vicinal:object", "absent:Valve", {"open": True})),
    ]
    async with nats.join("a") as a, nats.open_client() as client:
        for payload in [*unreadable, *unreadable]:
            client.publish("plant/b/to/a", payload)
        client.publish("plant/a/status", b"online")
        client.publish("plant/c/to/a", encode("from a stranger", sender="c"))
        client.publish("plant/b/to/a", encode("fine"))
        assert await a.receive() == ("b", "fine")
    assert len(caplog.messages) == len(set(caplog.messages)) >= 5
    assert "absent:Valve" in caplog.text


async def test_a_class_arrives_although_its_sender_knows_the_file_by_another_name(nats):
    async with nats.join("a") as a, nats.open_client() as client:
        client.publish("plant/b/to/a", encode(("vicinal:object", "gauges:BoilerGauge", {"celsius": 3.0})))
        assert await a.receive() == ("b", BoilerGauge(3.0))


async def test_a_class_with_two_namesakes_is_not_guessed(nats, caplog, tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    for module in ("east_wing", "west_wing"):
        (tmp_path / f"{module}.py").write_text(
            "import dataclasses\n@dataclasses.dataclass\nclass Damper: ...\n"
        )
        importlib.import_module(module)
    async with nats.join("a") as a, nats.open_client() as client:
        client.publish("plant/b/to/a", encode(("vicinal:object", "wings:Damper", {})))
        client.publish("plant/b/to/a", encode("fine"))
        assert await a.receive() == ("b", "fine")
    assert "could be that of east_wing and west_wing" in caplog.text


@pytest.mark.extended("large messages")
@pytest.mark.parametrize("mib", [1, 12])
async def test_a_message_just_below_the_limit_arrives_and_one_above_is_refused(server, library, mib):
    options = {"max_message_mib": mib, "client": library}
    array = np.random.default_rng(0).random((mib << 17) - 20)
    async with (
        Plant(server, message_mib=mib) as plant,
        plant.join("a", **options) as a,
        plant.join("b", **options) as b,
        asyncio.timeout(WAIT),
    ):
        a.send("b", array)
        assert np.array_equal((await b.receive()).body, array)
        with pytest.raises(ValueError, match="max_message_mib"):
            a.send("b", np.ones(mib << 17))


@pytest.mark.extended("large messages")
async def test_the_last_of_many_neighbours_gets_its_large_message_too(nats, library):
    async with nats.join("a", [*range(11), "b"], client=library) as a, nats.join("b") as b:
        for neighbour in a.neighbours:
            a.send(neighbour, np.ones(130_000))
        async with asyncio.timeout(WAIT):
            assert (await b.receive()).body.sum() == 130_000


@pytest.mark.extended("large messages")
async def test_a_message_that_the_broker_refuses_again_and_again_is_named(nats, caplog):
    async with nats.join("a", max_message_mib=5) as a, nats.join("b", max_message_mib=5) as b:
        while "the largest message sent had 4,8" not in caplog.text:
            await exchange(a, b, "small")
            a.send("b", np.ones(600_000))
            await until(lambda: caplog.messages)


@pytest.mark.parametrize(
    ("arguments", "error", "text"),
    [
        ({"network": "a/#"}, ValueError, "network: got 'a/#'"),
        ({"neighbours": "bc"}, TypeError, "expected a list of nodes"),
        ({"neighbours": 3}, TypeError, "expected a list of nodes"),
        ({"neighbours": [1, "1"]}, ValueError, "have the same name"),
        ({"neighbours": None}, TypeError, "either neighbours or graph"),
        ({"graph": [("a", "b")]}, TypeError, "either neighbours or graph"),
        ({"neighbours": None, "graph": [("b", "c")]}, ValueError, "'a' is not in the graph"),
        ({"neighbours": None, "graph": "absent.csv"}, ValueError, "absent.csv"),
        ({"client": "paho"}, ValueError, "client: got 'paho'"),
        ({"rules": 3}, TypeError, "rules: got 3"),
        ({"max_message_mib": 0}, ValueError, "max_message_mib"),
        ({"ca": "ca.pem"}, ValueError, "without TLS"),
    ],
)
def test_a_wrong_argument_is_refused_before_the_block(arguments, error, text):
    with pytest.raises(error, match=text):
        vicinal.connect(NOWHERE, **{"network": "plant", "id": "a", "neighbours": ["b"]} | arguments)


@pytest.mark.processes
@pytest.mark.extended("starts Python")
async def test_a_node_without_a_graph_imports_no_heavy_library(nats, programs):
    code = """
import asyncio, sys, vicinal
from vicinal.agents import live_average
async def main():
    async with vicinal.connect(sys.argv[1], network="n", id="a", neighbours=["b"], store="state") as node:
        node.store["x"] = [1.5]
        node.broadcast({"x": 1})
asyncio.run(main())
print({"pydantic", "networkx", "pyarrow", "numpy"} & set(sys.modules))
"""
    program = await programs.start(sys.executable, "-c", code, nats.url("a"))
    assert await program.wait() == 0
    assert program.lines == ["{'numpy'}"]


@pytest.mark.processes
@pytest.mark.extended("starts Python")
async def test_the_classes_of_an_installed_service_travel(nats, programs):
    package = programs.folder / "site-packages" / "service"
    package.mkdir(parents=True)
    (package / "__init__.py").write_text("""
import asyncio, dataclasses, vicinal
@dataclasses.dataclass
class BoilerGauge:
    celsius: float
async def main(url):
    async with vicinal.connect(url, network="plant", id="b", neighbours=["a"]) as node:
        node.send("a", BoilerGauge(4.0))
""")
    code = "import asyncio, site, sys; site.addsitedir('site-packages'); import service"
    async with nats.join("a") as a:
        program = await programs.python(
            "-c", f"{code}; asyncio.run(service.main(sys.argv[1]))", nats.url("b")
        )
        assert (await program.wait(), program.lines) == (0, [])
        assert await a.receive() == ("b", BoilerGauge(4.0))
