"""Step the functions that wrap or combine protocols, with scripted protocols inside them."""

import inspect
from types import SimpleNamespace

import pytest

from tests.node.stepping import feed, result_after, script
from vicinal.node.protocol import AgentConfig, Heard, Say, together
from vicinal.node.protocol._contract import require_say, start_protocol
from vicinal.node.protocol._stepping.early_return import until_all_return
from vicinal.node.protocol.free_run import AsynchronousPlan, run_asynchronously
from vicinal.node.protocol.in_rounds import in_rounds, newest
from vicinal.node.protocol.shapes import REAL, TEXT


def combine(main, side):
    return together(lambda _: script(*main), lambda _: script(*side))


def test_together_pairs_the_messages_merges_the_records_and_adds_the_times():
    main = Say(1.0, to={"a": 2.0}, record={"x": 1}, takes=0.5)
    say = next(combine([main], [Say("s", record={"y": 2}, takes=0.25)]))
    assert (say.body, say.to) == ((1.0, "s"), {"a": (2.0, None)})
    assert (say.record, say.takes) == ({"x": 1, "y": 2}, 0.75)


def test_together_resumes_and_survives_only_if_both_protocols_do():
    able = Say(snapshot=1, survives=True)
    for main, side in [(able, able), (able, Say()), (Say(), able)]:
        say = next(combine([main], [side]))
        assert say.survives == (say.snapshot is not None) == (main is side)


def test_together_validates_each_part_and_lets_a_direct_one_be_empty():
    say = next(combine([Say(accepts=REAL, accepts_direct=REAL)], [Say(accepts=TEXT)]))
    assert say.accepts((1.0, "s"), "a")
    assert not [body for body in [(None, "s"), (1.0, 1.0), (1.0, "s", 1), None] if say.accepts(body, "a")]
    assert [say.accepts_direct((part, 7), "a") for part in (1.0, None, "s")] == [True, True, False]


def test_the_main_protocol_gets_its_own_parts_and_the_first_decision_stays():
    heard = Heard({"a": (1, 2)}, {"a": (3, 4), "b": (None, 5)})
    result = result_after(combine([Say()], [Say(report="stop"), Say()]), heard)
    assert result == [Heard({"a": 1}, {"a": 3}, decision="stop")]


WRAPPERS = {
    "main": lambda inner: together(lambda _: inner, lambda _: script(Say(), Say())),
    "side": lambda inner: together(lambda _: script(Say(), Say()), lambda _: inner),
    "until_all_return": lambda inner: until_all_return(inner, diameter=1),
    "in_rounds": lambda inner: in_rounds(lambda _: inner, ()),
}


@pytest.mark.parametrize("wrapper", WRAPPERS)
def test_closing_a_wrapper_closes_the_protocol_inside(wrapper):
    inner = script(Say())
    outer = WRAPPERS[wrapper](inner)
    next(outer)
    outer.close()
    assert inspect.getgeneratorstate(inner) == inspect.GEN_CLOSED


@pytest.mark.parametrize("wrapper", ["main", "side", "until_all_return"])
def test_a_wrapper_names_a_yielded_value_that_is_no_message(wrapper):
    for says in ([3.5], [Say(), 3.5]):
        with pytest.raises(TypeError, match=r"yielded 3\.5"):
            feed(WRAPPERS[wrapper](script(*says)), Heard({}))


def test_a_message_needs_a_body_and_a_table_of_receivers_but_no_record():
    require_say(Say(to={"a": 1}), None, ("to", "record"))
    for say in [SimpleNamespace(kind="", to={}), Say(to=None)]:
        with pytest.raises(TypeError, match="yielded"):
            require_say(say, None, ("to",))


def test_an_async_function_or_a_class_is_no_protocol_and_an_own_error_is_kept():
    async def agent():
        pass

    with pytest.raises(TypeError, match="async def"):
        next(start_protocol(agent))
    with pytest.raises(TypeError, match="dict"):
        next(start_protocol(dict))
    with pytest.raises(TypeError, match="len"):
        start_protocol(lambda config: len(config), 3)


def test_until_all_return_needs_a_generator_and_a_diameter_from_zero():
    assert list(until_all_return(script(), diameter=0)) == []
    with pytest.raises(ValueError, match="-1"):
        next(until_all_return(script(), diameter=-1))
    with pytest.raises(TypeError, match="until_all_return"):
        next(until_all_return(script, diameter=1))


def test_a_finished_agent_counts_one_quiet_round_at_a_time():
    says = feed(until_all_return(script(), diameter=4), *(Heard({"a": body}) for body in (3, 3, ("", 1.0))))
    assert [say.body for say in says] == [1, 2, 3, 1]


def test_until_all_return_neither_resumes_nor_skips_and_validates_its_own_kind():
    inner = script(Say(kind="k", accepts=REAL, snapshot=1, steady=5), Say(kind="k"))
    say, unvalidated = feed(until_all_return(inner, diameter=1), Heard({}))
    assert (say.snapshot, say.steady) == (None, 0)
    assert all(say.accepts(body, "a") for body in [1, ("k", 1.0), ("other", "text")])
    assert not [
        body for body in [0, "ab", ("k", 1.0, 1.0), (1, 1.0), ("k", "text")] if say.accepts(body, "a")
    ]
    assert unvalidated.accepts(("k", "text"), "a")


def test_in_rounds_waits_for_each_one_way_listener_until_it_acknowledges_or_is_gone():
    def start(resume=None):
        return in_rounds(lambda _: script(*[Say(snapshot=1)] * 9), (), resume=resume, listeners="xy")

    says = feed(
        start(),
        Heard({}, {"x": 0}),
        Heard({}, {"x": 0, "y": 0}),
        Heard({}, {"x": 1, "y": 0}),
        Heard({}, {"x": 1}, gone=("y",)),
    )
    assert [say.body[0] for say in says] == [0, 0, 1, 1, 2]
    assert feed(start(says[-1].snapshot), Heard({}, {"x": 2}))[-1].body[0] == 3
    assert [says[0].accepts_direct(round_, "x") for round_ in (0, -1, 0.0)] == [True, False, False]


def test_in_rounds_needs_no_validator_or_snapshot_but_refuses_direct_messages():
    protocol = in_rounds(lambda _: script(Say(), Say(to={"a": 1})), "a")
    say = next(protocol)
    assert say.snapshot is None
    assert [say.accepts((round_, "x", "y"), "a") for round_ in range(3)] == [True, True, False]
    with pytest.raises(ValueError, match="broadcasts"):
        protocol.send(Heard({"a": (0, None, None)}))


def start_asynchronous_run(accepts):
    """Return a run with two rounds of set-up, whose stopping rule decides after three more."""
    plan = AsynchronousPlan(
        set_up=lambda: script(Say(), Say()),
        rule=lambda setup, state: script(*[Say(snapshot=1)] * 3, Say(report=True)),
        fold=newest,
        work=lambda setup, state: script(*[Say(accepts=accepts)] * 3),
        result=lambda setup, heard, stopped, ticks: (heard[-1], stopped, ticks),
        pack=len,
        unpack=int,
    )
    return run_asynchronously(plan, AgentConfig("me", "run", (), (), {}, {}))


@pytest.mark.parametrize(("accepts", "senders"), [(REAL, "ac"), (None, "abc")])
def test_asynchronous_work_gets_only_valid_messages_and_the_round_of_the_decision(accepts, senders):
    bodies = {"a": 1.0, "b": "text", "c": None, "still in set-up": None}
    heard = Heard({j: (body, (0, None, None)) for j, body in bodies.items()}, dict.fromkeys("abc", (7, None)))
    last, stopped, ticks = result_after(start_asynchronous_run(accepts), *[heard] * 5)
    assert last == Heard({j: bodies[j] for j in senders}, dict.fromkeys(senders, 7), decision=4)
    assert (stopped, ticks) == (4, 3)

    say = feed(start_asynchronous_run(accepts), heard, heard)[-1]
    assert [j for j, body in heard.messages.items() if say.accepts(body, j)] == [*senders, "still in set-up"]
    assert say.snapshot is None
