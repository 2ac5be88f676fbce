"""Tests of agents that crash permanently, leave or join late, with real processes and a broker."""

import fcntl
import os
import signal

import pytest

from tests.runner.launch.live import Live, Spy
from tests.runner.launch.stage import SLOWLY, strike_in_rounds
from vicinal import run
from vicinal.errors import UserError
from vicinal.runner._launch.faults.fault_injector import FaultInjector

RING = 'topology={nodes=["a","b","c","d","e","f"], edges=[["a","b"],["b","c"],["c","d"],["d","e"],["e","f"],["f","a"]]}'  # noqa: E501
SIX = (RING, "environment.capacities=[6.0]", 'recovery={on_down="continue", grace=1.5}')
EVENTS = (
    'faults.event=[{kind="crash", at=0, agents=["c"], down="forever"}, '
    '{kind="leave", at=5, agents=["e"]}, {kind="join", at=5, agents=["a"]}]'
)


@pytest.mark.extended("starts real processes")
@pytest.mark.usefixtures("launcher")
def test_remaining_agents_find_their_own_optimum(monkeypatch, tmp_path):
    strike_in_rounds(monkeypatch)
    # Agent c crashes at once and agent a joins late, so agents d, e and f start on their own. Agent e then
    # leaves long before those three have converged.
    result = run("ring-12", overrides=[*SIX, SLOWLY, EVENTS], out=tmp_path / "run", plot=False)
    # Without c and e the ring splits: d is isolated, and f, a and b continue.
    assert [(part.agents, part.stranded is None) for part in result.components] == [
        (("a", "b", "f"), True),
        (("d",), False),
    ]
    assert (list(result.died), list(result.left), list(result.joined)) == (["c"], ["e"], ["a"])
    assert set(result.allocation) == {"a", "b", "f"}
    assert result.allocation_error <= result.tolerance
    assert sum(x for (x,) in result.allocation.values()) == pytest.approx(6.0, abs=1e-5)
    assert result.stranded == ["d"]
    assert not result.passed
    assert result.component_size == {"a": 3, "b": 3, "f": 3, "d": 1}


async def test_whoever_is_ended_by_sigterm_or_killed_does_not_end_the_run(monkeypatch, tmp_path):
    spy = Spy(monkeypatch)
    spy.hold("a", 40, tmp_path)
    async with Live("ring-12", *SIX, out=tmp_path / "run") as live:
        await live.until_playing(6)
        os.kill(spy.pid_of("c"), signal.SIGTERM)
        os.kill(spy.pid_of("d"), signal.SIGKILL)
        await live.until(lambda: all(live.progress[i]["state"] == "gone" for i in "cd"), "both are gone")
        spy.let_go()
        result = await live.result()
    assert (list(result.left), list(result.died)) == (["c"], ["d"])
    assert [part.agents for part in result.components] == [("a", "b", "e", "f")]
    assert result.passed
    assert "agent c has left permanently; the others continue without it" in live.warnings


def test_process_shared_with_other_agents_is_not_killed_permanently(tmp_path):
    with pytest.raises(UserError, match=r"its process has other agents"):
        run("ring-12", overrides=[*SIX, EVENTS], hosts=2, out=tmp_path / "run")


HELD_IMPORT = """
import os
from vicinal.mechanisms import Say

if os.getpid() != {runner}:
    import fcntl
    with open({gate!r}) as gate:
        fcntl.flock(gate, fcntl.LOCK_SH)

def count_neighbours(config):
    for _ in range(20):
        heard = yield Say(1)
    return len(heard.messages)
"""


@pytest.mark.extended("starts real processes")
def test_an_agent_that_is_told_to_leave_during_its_imports_leaves(monkeypatch, tmp_path):
    gate_path = tmp_path / "gate"
    (tmp_path / "held_import.py").write_text(HELD_IMPORT.format(runner=os.getpid(), gate=str(gate_path)))
    (tmp_path / "leave.toml").write_text("""
        topology.edges = [["a", "b"], ["b", "c"]]
        mechanism = { agent = "held_import:count_neighbours" }
        faults.event = [{ kind = "leave", at = 0.0, agents = ["a"] }]
    """)
    make_leave = FaultInjector._make_agents_leave

    async def make_leave_and_open_gate(*arguments):
        await make_leave(*arguments)
        fcntl.flock(gate, fcntl.LOCK_UN)

    monkeypatch.setattr(FaultInjector, "_make_agents_leave", make_leave_and_open_gate)
    with gate_path.open("w") as gate:
        fcntl.flock(gate, fcntl.LOCK_EX)
        result = run(tmp_path / "leave.toml", out=tmp_path / "run", plot=False)
    assert list(result.left) == ["a"]
    assert result.values == {"b": 1, "c": 1}
