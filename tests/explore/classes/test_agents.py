"""What simulated agents see of declared and undeclared classes."""

import asyncio
import enum
import signal
from collections import namedtuple
from dataclasses import make_dataclass
from datetime import date
from typing import NamedTuple

import pytest
from pydantic import BaseModel, Field

import vicinal
from tests.explore.classes.samples import PAIR, Bid, Box, Entry, Role, Vote
from vicinal import Failure, Simulation, explore
from vicinal.broker import codec
from vicinal.node._async.parcels import ArrivedParcel
from vicinal.node._user_code.classes import OBJECT_TAG

UNKNOWN = (OBJECT_TAG, "elsewhere:Offer", {"price": 2.0})  # as a program with other classes would send it


def list_notices(caplog, name):
    return [each.args[0] for each in caplog.records if getattr(each.args[0], "name", None) == name]


def send_packed(node, body):
    port = node._port
    port._transmit(None, ArrivedParcel(codec.encode(port._prefix, 0, 0, "async", body)))


def prepare_sending(*bodies, parse=None):
    async def agent(node):
        node.parse = parse
        node.state["got"] = []
        if int(node.id) == 0:
            for body in bodies:
                send_packed(node, body) if body in (UNKNOWN, (OBJECT_TAG,)) else node.broadcast(body)
        async for message in node:
            node.state["got"].append(message.body)

    return Simulation(PAIR, agent, fifo=True, duration=1)


def run_alone(act):
    async def agent(node):
        return act(node.store) if node.id == 0 else None

    return Simulation(PAIR, agent).run().results[0]


def test_a_server_that_grants_every_vote_is_found():
    async def agent(node):
        if node.id != 0:
            node.state["role"] = await node.call(0, Vote(3))
        async for message in node:
            match message.body:
                case Vote():
                    node.reply(message, Role.LEADER)

    def one_leader(net):
        return sum(state.get("role") is Role.LEADER for state in net.states.values()) <= 1

    with pytest.raises(Failure) as caught:
        explore({0: [1, 2]}, agent, duration=1, always=[one_leader])
    assert caught.value.check == "one_leader"
    assert "call Vote(term=3)" in caught.value.diagram
    assert "reply Role.LEADER" in caught.value.diagram


def test_the_name_of_a_class_is_the_word_of_a_hold():
    async def agent(node):
        node.broadcast(Vote(1))
        node.broadcast(Entry(2))
        node.state["got"] = got = []
        async for message in node:
            got.append(message.body)  # noqa: PERF401 (the loop never ends)

    with Simulation(PAIR, agent) as sim:
        sim.hold(0, 1, "Vote")
        sim.hold(1, 0, "Entry")
        sim.advance(1)
        assert sim.states == {0: {"got": [Vote(1)]}, 1: {"got": [Entry(2)]}}


@pytest.mark.parametrize(
    ("create", "name", "shown"),
    [
        (lambda: enum.IntEnum("Level", "LOW").LOW, "Level", "1"),
        (lambda: namedtuple("Point", "x")(4), "Point", "Point(x=4)"),
        (lambda: signal.SIGINT, "Signals", "2"),
    ],
)
def test_a_class_that_the_receiver_cannot_name_is_converted_with_one_notice(create, name, shown, caplog):
    async def agent(node):
        body = create()
        node.broadcast(body)
        node.broadcast(body)  # a repetition gets no second notice
        arrived = (await node.receive()).body
        assert arrived == body
        return repr(arrived)

    assert list(Simulation(PAIR, agent).run().results.values()) == [shown] * 2
    (notice,) = list_notices(caplog, "changed-types")
    assert name in notice
    assert "at the top level" in notice


def test_a_class_in_place_of_its_instance_is_refused():
    with pytest.raises(Failure, match=r"expected an instance, Vote\("):
        prepare_sending(Vote).run()


def test_a_class_inside_an_agent_is_refused():
    def declare(store):
        @vicinal.message
        class Ping(NamedTuple):
            number: int

    with pytest.raises(Failure, match="Ping; define it outside"):
        run_alone(declare)


def test_a_subclass_inside_an_agent_is_refused():
    async def agent(node):
        class Parcel(Box):
            pass

        node.broadcast(Parcel(1))

    with pytest.raises(Failure, match="Parcel; define it outside"):
        Simulation(PAIR, agent).run()


def test_parse_validates_plain_data_whatever_the_class():
    right = Bid(price=1, days=[date(2024, 2, 29)])
    bodies = (Bid.model_construct(price=-1), right, UNKNOWN, (OBJECT_TAG,), Vote(1))
    net = prepare_sending(*bodies, parse=Bid.model_validate).run()
    assert net.states[1]["got"] == [right, Bid(price=2)]
    assert net.dropped == {"body": 3}


def test_parse_gets_what_an_undeclared_class_would_give():
    net = prepare_sending(Box([{1: Entry(2, Role.LEADER)}, {3}]), parse=lambda body: body).run()
    assert net.states[1]["got"] == [{"item": [{1: (2, 2)}, {3}]}]


def test_without_parse_an_unknown_class_is_named():
    with pytest.raises(Failure, match=r"agent 1 raised .*elsewhere:Offer is unknown"):
        prepare_sending(UNKNOWN).run()


@pytest.mark.extended("a search")
def test_a_search_goes_past_an_unknown_class_that_parse_accepts():
    async def agent(node):
        node.parse = Bid.model_validate
        send_packed(node, UNKNOWN)
        return (await node.receive()).body.price

    def is_parsed(net):
        return set(net.results.values()) <= {2}

    assert explore(PAIR, agent, duration=1, steps=1000, always=[is_parsed]).runs > 1


def test_hidden_fields_can_be_stored_but_not_sent():
    @vicinal.message
    class Offer(BaseModel):
        limit: int = Field(exclude=True)
        _key: str = "k"

    offer = Offer(limit=3)
    offer._key = "secret"
    assert run_alone(lambda store: store.update(offer=offer) or store["offer"] == offer)
    (arrived,) = prepare_sending(Box([offer])).run().states[1]["got"][0].item
    assert (type(arrived), vars(arrived), arrived._key) == (Offer, {}, "k")


def test_a_stored_list_is_one_after_a_restart():
    async def agent(node):
        box = node.store.get("box", Box([]))
        box.item.append(node.id)
        node.store["box"] = node.state["box"] = box
        await asyncio.sleep(10)

    with Simulation(PAIR, agent) as sim:
        sim.advance(1)
        sim.kill(1)
        sim.advance(2)
        assert sim.states[1] == {"box": Box([1, 1])}


def test_declared_instances_serve_as_keys_of_the_store():
    table = {Role.LEADER: 1, Vote(2): 2, (3, Vote(2)): 3}
    assert run_alone(lambda store: store.update(table) or dict(store)) == table


def test_the_store_says_what_to_do_after_a_renaming():
    def rename_field(store):
        store["disk"] = vicinal.message(make_dataclass("Disk", ["term"]))(1)
        vicinal.message(make_dataclass("Disk", ["epoch"]))
        return store["disk"]

    with pytest.raises(Failure, match=r"Disk: got the fields \['term'\].*del node.store\['disk'\]"):
        run_alone(rename_field)


@pytest.mark.parametrize("later_reads", [1, 40])
def test_a_lost_change_fails_the_run(later_reads):
    def lose_change(store):
        store[7] = Box([])
        assert store[7] == Box([])
        store[7].item.append(1)
        for _ in range(later_reads):
            assert store[7] == Box([])

    with pytest.raises(Failure, match=r"node.store\[7\] was changed, but not saved"):
        run_alone(lose_change)


@pytest.mark.parametrize("method", ["get", "setdefault"])
def test_a_lost_change_of_a_default_fails_the_run(method):
    with pytest.raises(Failure, match=r"node.store\['log'\]"):
        run_alone(lambda store: getattr(store, method)("log", []).append(1) or store.get("log", []))


def test_a_saved_change_gets_no_notice(caplog):
    def count(store):
        for number in range(40):
            box = store.setdefault("box", Box(set()))
            box.item.add(number)
            store["box"] = box
        return len(store["box"].item)

    assert run_alone(count) == 40
    assert not caplog.records


def test_a_changed_copy_in_use_is_named_only_by_a_failure():
    async def agent(node):
        votes = node.store.setdefault("votes", {})
        votes[1] = 2
        await node.receive()

    with pytest.raises(Failure, match=r"agent 0, a copy of node.store\['votes'\]"):
        Simulation(PAIR, agent, duration=1, eventually=[lambda net: False]).run()
    Simulation(PAIR, agent, duration=1).run()
