"""A channel is a node with messages, keys, state and measurements of its own."""

import asyncio
import contextlib
import datetime
import enum
from dataclasses import dataclass

import numpy as np
import pytest

import vicinal
from vicinal import Failure, Simulation
from vicinal.agents import Register, linearizable, live_average, run_rounds

PAIR = [("a", "b")]
PATH = [("a", "b"), ("b", "c")]
ALONE = {"a": []}
CELSIUS = {"a": 18, "b": 21, "c": 27}


def run_alone(agent, **options):
    return Simulation(ALONE, agent, **options).run()


def highest(config):
    best = config.private
    for _ in range(2):
        heard = yield vicinal.Say(best)
        best = max([best, *heard.broadcasts.values()])
    return best


async def find_peak(node, every=4):
    while True:
        with contextlib.suppress(TimeoutError):
            node.state["value"] = await run_rounds(node, highest, quantity="peak", every=every)


async def read_all(node):
    async for _ in node:
        pass


# Messages


async def exchange_on_each(node):
    places = [node, node.channel("x"), node.channel("y"), node.channel("x").channel("y")]
    other = node.neighbours[0]
    for k, place in enumerate(places):
        place.broadcast(("all", k))
        place.send(other, ("one", k))
        place.send(node.id, ("own", k))
    heard = [sorted([(await place.receive()).body for _ in range(3)]) for place in reversed(places)]
    return heard == [[("all", k), ("one", k), ("own", k)] for k in (3, 2, 1, 0)]


def test_a_message_reaches_only_the_channel_of_its_name():
    assert Simulation(PAIR, exchange_on_each).run().results == {"a": True, "b": True}


async def use_channels_in_each_way(node):
    await keep_two_registers(node)
    return await exchange_on_each(node)


consistent = linearizable(Register())


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
@pytest.mark.parametrize("hosts", [2, 1], ids=["two processes", "one process"])
def test_channels_stay_apart_in_processes(hosts):
    result = vicinal.run(PAIR, use_channels_in_each_way, eventually=[consistent], hosts=hosts)
    assert (result.passed, result.values) == (True, {"a": True, "b": True})


def test_a_call_is_answered_on_its_channel_and_parsed_only_there():
    async def agent(node):
        node.parse = str
        doubling = node.channel("double")
        if node.id == "a":
            node.send("b", 5)
            return await doubling.call("b", "21")
        doubling.parse = int
        request = await doubling.receive()
        doubling.reply(request, 2 * request.body)
        return (await node.receive()).body

    assert Simulation(PAIR, agent).run().results == {"a": 42, "b": "5"}


def test_messages_wait_for_20_channels_in_their_order():
    names = [f"job{k}" for k in range(20)]

    async def agent(node):
        if node.id == "a":
            for number in range(5):
                for name in names:
                    node.channel(name).broadcast((name, number))
            return None
        await asyncio.sleep(1)
        return [(await node.channel(name).receive()).body for name in names for _ in range(5)]

    heard = Simulation(PAIR, agent, fifo=True).run().results["b"]
    assert heard == [(name, number) for name in names for number in range(5)]


@pytest.mark.parametrize(("limit", "value"), [("MESSAGES", 4), ("BYTES", 4500)])
def test_a_channel_that_is_never_opened_gets_a_notice_and_keeps_out_no_other(
    limit, value, monkeypatch, caplog
):
    monkeypatch.setattr(f"vicinal.node._async.inbox.MAX_EARLY_{limit}", value)

    async def agent(node):
        if node.id == "a":
            for name in ["maen"] * 10 + ["mean"] * 2:
                node.channel(name).broadcast(bytes(1000))
            return None
        await asyncio.sleep(1)
        return [len((await node.channel("mean").receive()).body) for _ in range(2)]

    assert Simulation(PAIR, agent, fifo=True).run().results["b"] == [1000, 1000]
    (notice,) = [record.args[0] for record in caplog.records]
    assert (notice.name, "'maen'" in notice) == ("dropped-messages", True)


def test_a_flood_on_one_channel_leaves_room_on_the_others(monkeypatch):
    monkeypatch.setattr("vicinal.node._async.port.MAX_INBOX_MESSAGES", 3)

    async def agent(node):
        noise = node.channel("noise")
        if node.id == "b":
            return (await node.receive()).body
        for _ in range(3):
            noise.broadcast("noise")
        return node.broadcast("news")

    assert Simulation(PAIR, agent, fifo=True).run().results["b"] == "news"


@pytest.mark.parametrize("name", ["", "a/b", "x" * 41, "a\n", 3, ["a"], "taken"])
def test_a_bad_name_is_refused(name):
    async def agent(node):
        node.state["taken"] = 1
        node.channel(name)

    with pytest.raises(Failure, match=r"Error: channel: "):
        run_alone(agent)


def test_a_name_gives_one_channel_whatever_its_class():
    class Job(enum.StrEnum):
        MEAN = "mean"

    async def agent(node):
        node.channel(Job.MEAN).send("a", "hello")
        return (await node.channel("mean").receive()).body

    assert run_alone(agent).results == {"a": "hello"}


def test_inputs_are_those_of_the_node_until_they_are_assigned():
    async def agent(node):
        follows, own = node.channel("follows"), node.channel("own")
        own.private, own.rules = 1, {"period": 2}
        node.private = 5
        draws = {place.random.random() for place in (node, follows, own)}
        return follows.private, own.private, follows.rules, node.rules, own.rules, len(draws)

    result = run_alone(agent, private={"a": 0}, rules={"k": 1}).results["a"]
    assert result == (5, 1, {"k": 1}, {"k": 1}, {"period": 2}, 3)


@dataclass
class Offer:
    price: int


async def offer_on_a_channel(node):
    node.channel("x").private = Offer(3)
    await asyncio.sleep(10)
    return node.channel("x").private.price


@pytest.mark.shared_state
def test_an_assignment_to_a_channel_is_not_taken_for_one_to_a_class(caplog):
    with Simulation(PAIR, offer_on_a_channel) as sim:
        sim.advance(1)
        sim.kill("a", down=1)
        assert sim.run().results == {"a": 3, "b": 3}
    assert not caplog.records


# The store


@pytest.mark.parametrize("key", ["term", "", "/x//y", 7, (1, "a"), datetime.date(2027, 1, 9)], ids=repr)
def test_each_channel_has_its_own_keys_after_a_crash(key):
    async def agent(node):
        places = [node, node.channel("x"), node.channel("y"), node.channel("x").channel("y")]
        node.state["found"] = [(len(place.store), [*place.store.items()]) for place in places]
        for k, place in enumerate(places):
            place.store[key] = k
        node.store.clear()
        del places[2].store[key]
        await asyncio.sleep(10)

    with Simulation(ALONE, agent) as sim:
        sim.advance(1)
        sim.kill("a", down=1)
        sim.advance(2)
        assert sim.states["a"]["found"] == [(0, []), (1, [(key, 1)]), (0, []), (1, [(key, 3)])]


def test_a_missing_key_is_named_as_the_agent_knows_it():
    async def agent(node):
        node.store["term"] = 1
        store = node.channel("x").store
        for use in (store.__getitem__, store.__delitem__):
            with pytest.raises(KeyError, match=r"^'term'$"):
                use("term")
        return store.get("term", 0), store.setdefault("term", 2), "term" in store

    assert run_alone(agent).results == {"a": (0, 2, True)}


@pytest.mark.parametrize("confirms", [False, True])
def test_a_lost_change_of_a_channels_store_is_found(confirms):
    async def agent(node):
        shop = node.channel("shop")
        shop.store.setdefault("orders", []).append(1)
        await shop.saved() if confirms else shop.store["orders"]

    with pytest.raises(Failure, match="'orders' of the channel 'shop'"):
        run_alone(agent)


# The state


def assign_both(node, channel):
    channel.state = {}
    node.state = {}


@pytest.mark.parametrize(
    "change",
    [
        lambda node, channel: setattr(channel, "state", {}),
        lambda node, channel: setattr(node, "state", {"own": 1}),
        lambda node, channel: setattr(node.channel("outer"), "state", {}),
        lambda node, channel: node.state.clear(),
        lambda node, channel: node.channel("outer").state.pop("vote"),
        assign_both,
    ],
)
def test_no_assignment_hides_a_channels_state_from_conditions(change):
    async def agent(node):
        channel = node.channel("outer").channel("vote")
        change(node, channel)
        channel.state["leads"] = True
        await asyncio.sleep(0)
        channel.state["leads"] = False

    def nobody_leads(net):
        return not net.states["a"].get("outer", {}).get("vote", {}).get("leads")

    with pytest.raises(Failure) as caught:
        run_alone(agent, always=[nobody_leads])
    assert caught.value.check == "nobody_leads"


async def overwrite_channel(node):
    node.channel("mean")
    node.state["mean"] = 22


def test_a_value_under_a_channels_name_fails_the_run():
    with pytest.raises(Failure, match=r"node.state\['mean'\] is needed"):
        run_alone(overwrite_channel)


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_a_value_under_a_channels_name_fails_a_run_in_processes():
    with pytest.raises(vicinal.VicinalError, match=r"node.state\['mean'\] is needed"):
        vicinal.run(PAIR, overwrite_channel)


def test_a_node_with_channels_refuses_a_state_that_cannot_show_them():
    async def agent(node):
        node.channel("x").state = ["a channel's may be anything"]
        node.state = []

    with pytest.raises(Failure, match=r"node.state is a list"):
        run_alone(agent)


# Histories, records and diagrams


async def keep_two_registers(node):
    for name in "xy":
        with node.channel(name).operation("write", name):
            pass
    for name in "xy":
        with node.channel(name).operation("read") as read:
            read.result = node.rules.get("always", name)


def test_each_channel_has_a_history_of_its_own():
    run_alone(keep_two_registers, eventually=[consistent])
    with pytest.raises(Failure, match=r"\[y\] read\(\) -> 'x'  <- impossible"):
        run_alone(keep_two_registers, eventually=[consistent], rules={"always": "x"})


async def average_on_channels(node):
    async with asyncio.TaskGroup() as tasks:
        for name, factor in node.rules["factors"].items():
            channel = node.channel(name)
            channel.private = np.full(node.rules["shape"], factor * node.private)
            tasks.create_task(live_average(channel))


def run_averages(factors, shape=(), **options):
    rules = {"factors": factors, "shape": shape}
    return vicinal.run(PATH, average_on_channels, private=CELSIUS, rules=rules, duration=5, **options)


def test_what_two_channels_record_stays_apart():
    rows = run_averages({"one": 1, "two": 2}, virtual=True).to_frame("pyarrow", of="record").to_pylist()
    assert {row["name"]: row["value"] for row in rows} == {"one/estimate": 22, "two/estimate": 44}


@pytest.mark.parametrize("shape", [(), (2,), (1001,)], ids=str)
def test_expected_judges_the_only_estimate(shape):
    assert run_averages({"one": 1}, shape, expected=np.full(shape, 22.0), virtual=True).passed


def test_expected_refuses_two_estimates():
    with pytest.raises(vicinal.VicinalError, match="both the channel 'one' and the channel 'two' record"):
        run_averages({"one": 1, "two": 1}, expected=22, virtual=True)


async def ask_on_a_channel(node):
    vote = node.channel("vote")
    if node.id == "a":
        vote.store["term"] = vote.state["term"] = await vote.call("b", ("ask", 1))
        await asyncio.sleep(1)
        raise ValueError("enough")
    vote.reply(await vote.receive(), 7)


def test_the_diagram_and_the_page_name_the_channel(tmp_path):
    with pytest.raises(Failure) as caught:
        Simulation(PAIR, ask_on_a_channel).run()
    texts = ["[vote] call ('ask', 1)", "[vote] reply 7"]
    assert all(text in str(caught.value) for text in texts)
    caught.value.save_page(tmp_path / "run.html")
    page = (tmp_path / "run.html").read_text("utf-8")
    assert all(text in page for text in [*texts, '"vote/term": "7"', '"vote/store.term": "7"'])


# The library's agents


@pytest.mark.parametrize("delay", [-1, 0, 4.001], ids=["before", "after", "in mid-call"])
@pytest.mark.parametrize("library_agent", [live_average, find_peak])
def test_a_second_reader_is_refused_and_a_channel_is_the_cure(library_agent, delay):
    async def read_later(node):
        if delay >= 0:
            await asyncio.sleep(delay)
        await read_all(node)

    async def room(node):
        place = node.channel("x") if node.rules["on_channel"] else node
        await asyncio.gather(read_later(node), library_agent(place))

    options = {"private": CELSIUS, "duration": 9}
    with pytest.raises(Failure, match=r"another task .* (live_average|run_rounds)\(node\.channel\("):
        Simulation(PATH, room, rules={"on_channel": False}, **options).run()
    states = Simulation(PATH, room, rules={"on_channel": True}, **options).run().states
    assert states["a"]["x"] in ({"estimate": 22}, {"value": 27})


def test_a_node_may_be_read_once_its_live_average_has_ended():
    async def agent(node):
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(live_average(node), 1)
        node.send("a", "hello")
        return (await node.receive()).body

    assert run_alone(agent, private={"a": 1}).results == {"a": "hello"}


async def nest(work, depth):
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(nest(work, depth - 1) if depth else work)


async def note_messages(node):
    async for _ in node:
        node.state["heard"] = True


@pytest.mark.parametrize("depth", [0, 5])
@pytest.mark.parametrize(
    ("first", "second", "final"),
    [
        (live_average, live_average, {"estimate": 12}),
        (live_average, note_messages, {"estimate": 2, "heard": True}),
        (note_messages, live_average, {"estimate": 12}),
    ],
)
def test_a_reader_that_has_just_been_cancelled_keeps_out_no_other(first, second, final, depth):
    async def agent(node):
        task = asyncio.create_task(nest(first(node), depth))
        await asyncio.sleep(5.5)
        task.cancel()
        node.private += 10
        node.broadcast("next")
        await second(node)

    run = Simulation([(0, 1)], agent, private={0: 1, 1: 3}, duration=15).run()
    assert run.states[0].items() >= final.items()


def test_one_task_may_not_run_rounds_on_two_channels_but_two_tasks_may():
    async def in_turn(node):
        for name in "xy":
            await run_rounds(node.channel(name), highest, quantity="peak", every=4)

    async def at_once(node):
        calls = [
            run_rounds(node.channel(x), highest, quantity="peak", every=k) for x, k in [("x", 4), ("y", 3)]
        ]
        return await asyncio.gather(*calls)

    with pytest.raises(Failure, match="expected a task for each channel"):
        Simulation(PATH, in_turn, private=CELSIUS).run()
    assert Simulation(PATH, at_once, private=CELSIUS).run().results["a"] == [27, 27]
