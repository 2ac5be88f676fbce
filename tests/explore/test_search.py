"""Test the search over seeds, the shrinking of failures, and the examples."""

import asyncio
import itertools
import json
import subprocess
import sys

import pytest

import vicinal
from tests.explore.examples import FOLDER
from vicinal import Failure, Simulation, search
from vicinal.agents import Nondeterministic

LINE = [("a", "b"), ("b", "c")]
STORM = {
    "duplicate": 0.1,
    "delay": [0, 0.1],
    "storm": {"between": [0, 2], "crash": 8, "pause": 3, "cut": 2, "partition": 2, "lasts": [0.01, 0.3]},
}


async def fragile(node):
    """Fail at the third start of agent b."""
    node.state["starts"] = node.store["starts"] = node.store.get("starts", 0) + 1
    while True:
        node.broadcast(0)
        await asyncio.sleep(node.rules["period"])


def b_starts_twice_at_most(net):
    return net.states.get("b", {}).get("starts", 0) <= 2


OPTIONS = {"duration": 3, "rules": {"period": 0.5}, "always": [b_starts_twice_at_most]}


def find_failure(*arguments, **options):
    with pytest.raises(Failure) as caught:
        search(*arguments, **options)
    return caught.value


@pytest.fixture(scope="module")
def shrunk():
    return find_failure(LINE, fragile, faults=STORM, **OPTIONS)


@pytest.mark.extended("needs a long shared run")
def test_a_failure_shrinks_to_the_events_that_cause_it(shrunk):
    assert shrunk.check == "b_starts_twice_at_most"
    assert json.loads(json.dumps(shrunk.faults)) == shrunk.faults
    (events,) = shrunk.faults.values()
    assert [(event["kind"], event["agents"]) for event in events] == [("crash", ["b"])] * 2
    for event in events:
        Simulation(LINE, fragile, seed=shrunk.seed, faults={"event": [event]}, **OPTIONS).run()


@pytest.mark.extended("needs a long shared run")
def test_the_printed_line_reproduces_the_failure(shrunk):
    line = str(shrunk).partition("To reproduce: ")[2].splitlines()[0]
    with pytest.raises(Failure) as again:
        eval(line, {**globals(), "graph": LINE, "vicinal": vicinal})
    assert (again.value.time, again.value.digest) == (shrunk.time, shrunk.digest)
    assert str(again.value) == str(shrunk)
    assert str(shrunk).endswith(shrunk.diagram)


def test_shrinking_can_be_turned_off():
    assert "storm" in find_failure(LINE, fragile, faults=STORM, shrink=False, **OPTIONS).faults


def test_a_needed_loss_becomes_one_instantaneous_cut():
    async def agent(node):
        for number in range(20):
            node.broadcast(number)
        async for message in node:
            if (message.sender, message.body) == ("c", 7):
                node.state["heard"] = True

    def heard(net):
        return "heard" in net.states["b"]

    found = find_failure(LINE, agent, faults={"loss": 0.3, "until": 5}, duration=1, eventually=[heard])
    (events,) = found.faults.values()
    assert [(event["kind"], event["links"], event["lasts"]) for event in events] == [
        ("cut", [["c", "b"]], 1e-9)
    ]


def test_shrinking_keeps_the_check():
    async def agent(node):
        node.store["starts"] = node.store.get("starts", 0) + 1
        await asyncio.sleep(1)
        raise KeyError if node.store["starts"] > 1 else IndexError

    crash = {"kind": "crash", "at": 0.5, "agents": ["a"]}
    found = find_failure({"a": []}, agent, faults={"event": [crash], "loss": 0.1})
    assert (found.check, list(found.faults)) == ("KeyError", ["event"])


@pytest.mark.parametrize(
    "faults",
    [
        {"storm": {"between": [3, 600], "crash": 1}},
        {"event": [{"kind": "crash", "at": 3, "agents": ["a"]}]},
    ],
)
def test_faults_after_the_end_of_the_run_fail_the_search(faults):
    with (
        pytest.warns(RuntimeWarning, match="has no effect: it begins at 3 s"),
        pytest.raises(Failure, match="the run ended before any of its fault events struck"),
    ):
        search(LINE, fragile, seeds=[0], faults=faults, **OPTIONS)


def test_a_search_that_passes_returns_the_number_of_seeds():
    assert search(LINE, fragile, seeds=iter([3, 5, 8]), faults={"loss": 0.5}, audit=True, **OPTIONS) == 3


@pytest.mark.parametrize(
    ("where", "text"), [("message", "one has the message 0 from"), ("state", "or states")]
)
def test_state_that_outlives_a_run_is_reported(where, text):
    shared = (k for k in itertools.count())  # which cannot be copied

    async def agent(node):
        if where == "message":
            node.broadcast(next(shared) // 3)
        else:
            node.state["number"] = next(shared)
        await asyncio.sleep(1)

    with pytest.raises(Nondeterministic, match=f"two runs of seed 0 differ: .*{text}"):
        search(LINE, agent)


@pytest.mark.parametrize(
    ("options", "error", "text"),
    [
        ({"seeds": []}, ValueError, "seeds: got none"),
        ({"seeds": 0}, ValueError, "seeds: got 0; expected a count >= 1"),
        ({"seeds": 2.5}, TypeError, "seeds: got 2.5; expected a count .*range"),
        ({"seeds": True}, TypeError, "seeds: got True; expected a count"),
        ({"seed": 1}, TypeError, r"no argument 'seed'; pass seeds=\["),
    ],
)
def test_invalid_arguments_are_refused(options, error, text):
    with pytest.raises(error, match=text):
        search(LINE, fragile, **options)


@pytest.mark.extended("starts another program")
def test_the_examples_are_short_and_pass_their_tests():
    for name in ("counter", "election", "swim"):
        assert len((FOLDER / f"{name}.py").read_text("utf-8").splitlines()) < 60
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "test_agents.py"]
    done = subprocess.run(command, cwd=FOLDER, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout
