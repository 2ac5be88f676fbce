"""The example Raft with snapshots stays linearizable, and its store stays small."""

import importlib
import sys

import pytest

from tests.explore.examples import FOLDER
from vicinal import Failure, Simulation, explore

SERVERS = ["s1", "s2", "s3"]
GRAPH = {"s1": ["s2", "s3"], "s2": ["s3"], "client_a": SERVERS, "client_b": SERVERS}
SOURCE = (FOLDER / "raft_snapshots.py").read_text("utf-8")


@pytest.fixture
def load(tmp_path, monkeypatch):
    """Return a function that imports a text of the example, and gives its agent and its condition."""

    def load(source=SOURCE):
        (tmp_path / "raft.py").write_bytes((FOLDER / "raft.py").read_bytes())
        (tmp_path / "raft_snapshots.py").write_text(source, "utf-8")
        monkeypatch.syspath_prepend(tmp_path)
        return importlib.import_module("raft_snapshots").raft_with_snapshots, sys.modules["raft"].consistent

    monkeypatch.delitem(sys.modules, "raft", raising=False)
    yield load
    del sys.modules["raft"], sys.modules["raft_snapshots"]


@pytest.mark.extended("a search")
def test_explore_passes_snapshots_after_every_third_entry(load):
    agent, consistent = load()

    def a_server_jumps_to_a_snapshot(net):
        entries = {name: net.states.get(name, {}).get("entries") for name in SERVERS}
        before = net.memory.get("entries", entries)
        net.memory["entries"] = entries
        return any(
            net.states[name]["last_8_terms"] and len(net.states[name]["last_8_terms"]) < now - before[name]
            for name, now in entries.items()
            if now and before[name] is not None
        )

    options = {"duration": 4, "eventually": [consistent], "sometimes": [a_server_jumps_to_a_snapshot]}
    explore(GRAPH, agent, rules={"snapshot_every": 3}, minority=SERVERS, steps=50_000, **options)


@pytest.mark.extended("a search")
def test_explore_finds_that_a_snapshot_needs_the_sessions(load):
    assert SOURCE.count("self.data, self.sessions)") == 1
    agent, consistent = load(SOURCE.replace("self.data, self.sessions)", "self.data, {})"))
    with pytest.raises(Failure, match="no order explains"):
        explore(GRAPH, agent, rules={"snapshot_every": 3}, duration=4, eventually=[consistent], shrink=False)


@pytest.mark.extended("hundreds of operations")
def test_the_log_stays_short_with_and_without_a_majority_and_a_server_catches_up(load):
    agent, consistent = load()
    longest = []

    async def watched(node):
        node.state["count_stored"] = lambda: len(node.store.get("log", ()))
        await agent(node)

    def note_longest(net):
        longest.append(max(state["count_stored"]() for state in net.states.values() if state))
        return True

    with Simulation(GRAPH, watched, duration=60, eventually=[consistent]) as sim:
        sim.kill("s3", down=15)
        for _ in range(20):
            sim.advance(1)
            note_longest(sim)
        assert sim.states["s3"]["commit"] > 200
        leader = next(name for name in SERVERS if sim.states[name]["role"] == "leader")
        sim.partition([name for name in SERVERS if name != leader], [leader, "client_a", "client_b"])
        sim.advance(30)
        note_longest(sim)
        sim.heal()
        sim.run()
    assert max(longest) <= 25
