"""Test the search that chooses its own faults."""

import asyncio
import contextlib
import enum
import itertools
import random
from dataclasses import replace

import pytest

import vicinal
from benchmarks.planted_bugs import PROTOCOLS
from tests.runner.user_module import user_module as user_module
from vicinal import Failure, Simulation, explore, search
from vicinal._explore.arguments import build_setup
from vicinal._explore.searching.plans import FAULT_CLASSES, Planner
from vicinal._explore.searching.seed_search import find_failing_run
from vicinal._explore.searching.shrinking import _Shrinker
from vicinal._explore.searching.step_kinds import StepClassifier
from vicinal._explore.searching.strikes import StruckRun
from vicinal._explore.setup import parse_faults
from vicinal._explore.simulating.seeded_run import SeededRun
from vicinal._show import progress_counter
from vicinal.agents import Nondeterministic, Register, linearizable

PAIR = [("a", "b")]


async def metronome(node):
    """Take steps at whole milliseconds, so that they tie with faults and with each other."""
    for number in itertools.count(1):
        await asyncio.sleep(round(node.time() + 0.1, 1) - node.time() if number % 2 else 0.001)
        node.store["number"] = number
        node.broadcast(("tick", number))


async def witness(node):
    """Note in the state each class of fault that it observes, and when."""

    async def talk():
        while True:
            node.store["sent"] = node.store.get("sent", 0) + 1
            node.broadcast((node.store["sent"], before := node.time()))
            await asyncio.sleep(0.1)
            if node.time() > before + 0.1001:
                node.state["pause"] = node.time()

    if "sent" in node.store:
        node.state["crash"] = node.time()
    seen = set()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(talk())
        async for _, (number, sent) in node:
            if number in seen:
                node.state["duplicate"] = sent
            if node.time() > sent + 0.0201:
                node.state["delay"] = node.time() - 0.0201
            if number > max(seen, default=number) + 1:
                node.state["gap"] = sent - 0.1
            seen.add(number)


def list_messages(world):
    return [entry for entry in world.trace._events.last if entry[3] is not None and entry[1] == "delivered"]


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("fifo", [False, True])
@pytest.mark.parametrize("name", ["metronome", "2pc"])
def test_every_run_is_repeated_by_its_table_of_faults(name, fifo):
    graph, agent, _ = PROTOCOLS.get(name, ([("a", "b"), ("b", "c")], metronome, {}))
    # A search completes the final snapshot only for a condition that could read it.
    setup = build_setup(graph, agent, duration=1.2, fifo=fifo, eventually=[lambda net: True])[0]
    rng = random.Random(0)
    planner = Planner(setup, rng, list(FAULT_CLASSES), drift=0.1 * fifo, until=1.1)
    classifier, strikes = StepClassifier(setup.configs), 0
    for number in range(26):
        struck = StruckRun(setup, planner.draw(number, classifier.counts), classifier, rng)
        struck.run_plan(10**6)
        classifier.count_run(struck.seen)
        plain = SeededRun(setup, struck.seed, struck.faults)
        assert replace(plain.run(), digest=None) == replace(struck.snapshot, digest=None)
        assert list_messages(plain) == list_messages(struck)
        strikes += len(struck.faults.event)
    assert strikes > 20


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(("name", "bug"), [("2pc", "send-before-log"), ("push-sum", "lost-mass")])
def test_a_planted_bug_is_found_shrunk_and_reproduced_by_the_printed_line(name, bug):
    graph, agent, options = PROTOCOLS[name]
    with pytest.raises(Failure) as caught:
        explore(graph, agent, rules={"bug": bug}, **options)
    found = caught.value
    assert len(found.faults.get("event", ())) <= 3
    assert all(event["kind"] in found.diagram for event in found.faults.get("event", ()))
    names = {
        each.__name__: each for each in (agent, *options.get("always", ()), *options.get("eventually", ()))
    }
    with pytest.raises(Failure) as again:
        eval(
            str(found).partition("To reproduce: ")[2].splitlines()[0],
            {**globals(), **names, "graph": graph, "vicinal": vicinal},
        )
    assert (again.value.digest, str(again.value)) == (found.digest, str(found))


@pytest.mark.extended(but=["duplicate-observed1"])
@pytest.mark.parametrize(
    ("only", "observed"),
    [
        ("loss", {"gap"}),
        ("duplicate", {"duplicate"}),
        ("delay", {"delay", "gap"}),
        ("crash", {"crash", "gap"}),
        ("pause", {"pause", "delay"}),
    ],
)
def test_only_the_chosen_class_is_injected_and_it_ends_before_the_quiet_period(only, observed):
    latest = {}

    def note(net):
        for state in net.states.values():
            latest.update({key: max(time, latest.get(key, 0)) for key, time in state.items()})
        return True

    without = [name for name in FAULT_CLASSES if name != only]
    tried = explore(PAIR, witness, steps=4000, duration=2, quiet=0.6, without=without, eventually=[note])
    assert latest.keys() == observed
    assert max(latest.values()) <= 1.401
    assert f"Not tried: {', '.join(without)}, clock drift, amnesia" in str(tried)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.vicinal_unchecked
def test_a_pass_is_reproducible_and_a_long_search_shows_progress(monkeypatch, capsys, caplog):
    monkeypatch.setattr(progress_counter, "LINE_EVERY", 0)
    first = explore(PAIR, metronome, steps=3000, duration=1)
    assert "2 of 3 thousand steps" in capsys.readouterr().err
    assert first == explore(PAIR, metronome, steps=3000, duration=1, progress=False)
    assert capsys.readouterr().err == ""
    assert first != explore(PAIR, metronome, steps=3000, duration=1, seed=1)
    assert 3000 <= first.steps < 3200
    assert 0 < first.step_kinds_struck <= first.step_kinds
    assert "So few runs show little" in str(first)
    assert "not checked: no condition was given" in caplog.text


def test_shrinking_names_the_failed_check_and_counts_its_attempts(monkeypatch, capsys):
    def both_are_up(net):
        return net.now < 0.1 or len(net.states) == 2

    monkeypatch.setattr(progress_counter, "LINE_EVERY", 0)
    with pytest.raises(Failure):
        explore(PAIR, metronome, steps=3000, duration=1, always=[both_are_up])
    progress = " ".join(capsys.readouterr().err.split())
    assert "(both_are_up), attempt 2," in progress
    assert "seed=0, shrinking" in progress


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.vicinal_unchecked
def test_messages_that_multiply_do_not_stall_the_search(caplog):
    async def echo(node):
        node.broadcast(0)
        async for sender, _ in node:
            node.send(sender, 0)

    tried = explore(PAIR, echo, steps=10_000, duration=3, without=["loss", "delay", "crash", "pause"])
    assert tried.abandoned == 1
    assert "have no verdict" in str(tried)
    assert "not checked: explore made fewer than 10 runs" in caplog.text


def test_messages_that_multiply_do_not_stall_shrinking():
    async def echo(node):
        assert node.store.setdefault("began", node.time()) == node.time()
        node.broadcast(0)
        async for sender, _ in node:
            node.send(sender, 0)

    faults = {"duplicate": 0.5, "event": [{"kind": "crash", "at": 0.02, "agents": ["a"], "down": 0.001}]}
    setup, _ = build_setup(PAIR, echo, duration=2)
    shrinker = _Shrinker(
        find_failing_run(setup, [0], parse_faults(faults, setup, {}), shrink=False), int, 500
    )
    assert not shrinker._try({"duplicate": 0.5}, [])


@pytest.mark.extended("takes over a quarter of a second")
def test_drift_breaks_a_lease_without_a_margin():
    async def lease(node):
        if node.id == "server":
            async for sender, asked in node:
                if node.time() >= node.store.get("until", 0):
                    node.store["until"] = node.time() + 1
                    node.send(sender, asked)
        while True:
            node.send("server", node.time())
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(0.05):
                    async for _, asked in node:
                        node.state["until"] = asked + 1 - node.rules["margin"]

    def one_holder(net):
        return sum(state.get("until", 0) > net.time(name) for name, state in net.states.items()) <= 1

    graph, options = {"server": ["a", "b"]}, {"duration": 3, "always": [one_holder]}
    explore(graph, lease, steps=4000, rules={"margin": 0}, **options)
    assert explore(graph, lease, steps=4000, drift=0.05, rules={"margin": 0.1}, **options).rates["drift"]
    with pytest.raises(Failure) as caught:
        explore(graph, lease, drift=0.05, rules={"margin": 0}, **options)
    assert caught.value.faults == {"drift": 0.05}
    assert "drift rate 1.05" in caught.value.diagram


class Role(enum.Enum):
    LEADER = "leader"


async def usurper(node):
    node.state["role"] = Role.LEADER


def one_leader(net):
    return sum(state["role"] == Role.LEADER for state in net.states.values()) <= 1


@pytest.mark.parametrize(
    "test",
    [
        explore,
        search,
        lambda *arguments, **options: Simulation(*arguments, **options).run(),
        lambda *arguments, **options: vicinal.run(*arguments, virtual=True, out=False, **options),
    ],
)
def test_eventually_sees_the_states_as_they_are(test):
    with pytest.raises(Failure, match=r"one_leader.*Role\.LEADER"):
        test(PAIR, usurper, eventually=[one_leader])


@pytest.mark.processes
@pytest.mark.extended("starts processes")
def test_in_processes_a_condition_sees_sets_and_enums(user_module):
    module = user_module(
        "import enum\n"
        "class Role(enum.Enum): LEADER = 1\n"
        "async def agent(node): node.state.update(role=Role.LEADER, peers={(1, 2)}); return 1\n"
        "def one_leader(net): return sum(x['role'] is Role.LEADER for x in net.states.values()) <= 1\n"
        "def all_return(net): return set(net.results.values()) == {1}\n"
    )
    names = [f"{module.__name__}:{name}" for name in ("one_leader", "all_return")]
    result = vicinal.run(PAIR, module.agent, overrides={"mechanism.eventually": names}, hosts=1, out=False)
    assert [check.verdict for check in result.checks[:2]] == ["fail", "pass"]
    assert "'role': <Role.LEADER: 1>" in result.verdict
    assert result.states["a"]["peers"] == {(1, 2)}


def test_an_exception_in_the_background_is_found_in_a_run_that_would_end_early():
    async def fail():
        raise KeyError

    async def agent(node):
        if node.store.setdefault("began", node.time()) < node.time():
            node.state["task"] = bool(asyncio.create_task(fail()))
        while True:  # noqa: ASYNC110
            await asyncio.sleep(0.5)

    with pytest.raises(Failure, match=r"background task .* KeyError"):
        explore({"a": []}, agent, steps=3000, duration=9)


def test_a_failure_that_does_not_repeat_is_not_dropped():
    runs = (k for k in itertools.count())  # which cannot be copied

    async def agent(node):
        assert next(runs) != 5

    with pytest.raises(Nondeterministic, match=r"(?s)failed AssertionError .* passes when it is repeated"):
        explore({"a": []}, agent)


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"without": ["partition"]}, "Partitions count as loss"),
        ({"without": ["crashes"]}, "without: got 'crashes'; expected some of loss, duplicate"),
        ({"without": "crash"}, r"expected a list, such as \['crash'\]"),
        ({"quiet": 61}, "quiet: got 61 s, .* less than the duration, 60 s"),
        ({"quiet": True}, "quiet: got True; expected a finite number of seconds"),
        ({"quiet": 60}, "quiet: got 60 s"),
        ({"quiet": "1"}, "quiet: got '1'"),
        ({"without": None}, "without: got None"),
        ({"without": [["crash"]]}, "without: got"),
        ({"drift": 1}, "drift: got 1"),
        ({"drift": False}, "drift: got False"),
        ({"drift": "0.1"}, "drift: got '0.1'"),
        ({"steps": True}, "steps: got True"),
        ({"steps": 1.5}, "steps: got 1.5"),
        ({"steps": 0}, "steps: got 0"),
        ({"drift": 5}, r"drift: got 5; expected a fraction in \[0, 1\)"),
        ({"faults": {}}, r"no argument 'faults'; it draws its own.* vicinal\.search"),
    ],
)
def test_invalid_arguments_are_refused(options, text):
    with pytest.raises((ValueError, TypeError), match=text):
        explore(PAIR, metronome, **options)


@pytest.mark.parametrize("answers", [True, False])
def test_a_search_fails_unless_an_operation_returned(answers):
    async def agent(node):
        if node.id == "server":
            async for client, _ in node:
                if answers:
                    node.send(client, None)
        with node.operation("read") as read:
            node.send("server", "read")
            read.result = (await node.receive()).body

    options = {"duration": 1, "steps": 500, "eventually": [linearizable(Register())]}
    if answers:
        assert explore({"server": ["client"]}, agent, **options).operations
    else:
        with pytest.raises(Failure, match="nothing was tested: no operation returned"):
            explore({"server": ["client"]}, agent, **options)


@pytest.mark.parametrize("sender", ["a", "nobody"])
def test_a_search_in_which_nobody_sends_says_so(sender):
    async def agent(node):
        if node.id == sender:
            node.broadcast(1)
        await node.receive()

    tried = explore({"a": ["b"]}, agent, duration=1, steps=500, always=[lambda net: net.now >= 0])
    assert ("no agent ever sent a message" in str(tried).splitlines()[1]) == (sender == "nobody")
