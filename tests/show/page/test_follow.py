"""Test that the web page's server tracks a live run through a read-only connection to the MQTT broker."""

import asyncio
import json
import shutil
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from tests.runner.launch.live import ENDLESS, Live
from tests.show.page.conftest import WAIT
from vicinal._results.record.journal import events
from vicinal._results.record.run_files import directory
from vicinal._show.page import scene
from vicinal._show.page.run_follower import RunFollower
from vicinal.broker import topics
from vicinal.broker.access import agent_grant, observer_grant
from vicinal.broker.embedded import EmbeddedBroker
from vicinal.broker.mqtt import make_transport
from vicinal.node._driver.status import DOWN, UP, AgentStatus
from vicinal.node._driver.telemetry import TelemetryBuffer

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path


def batch(run: str, agent: str, **values: float) -> bytes:
    telemetry = TelemetryBuffer(run, agent, 0, 1)
    telemetry.add_round(3, values)
    (payload,) = telemetry.take_due_payloads(0.0)
    return payload


def test_messages_update_frames_and_states_and_bad_ones_are_counted(recorded: Path) -> None:
    follower = RunFollower(scene.read_scene(recorded))
    run = str(follower.scene.meta["run"])
    follower.receive(topics.telemetry(run, "a02"), batch(run, "a02", tax=1.5))
    assert follower.frames.values["tax"][3, 2] == 1.5
    follower.receive(topics.status(run, "a02"), AgentStatus(UP, 0, 0, "d", "n").pack())
    assert "".join(follower.states) == "--u------"
    follower.receive(topics.status(run, "a02"), AgentStatus(DOWN, 0, 0, "d", "n").pack())
    assert follower.states[2] == "x"
    follower.receive(topics.telemetry("other", "a02"), batch(run, "a02", tax=9.0))
    follower.receive("nonsense", b"")
    follower.receive(topics.telemetry(run, "a02"), b"\xff\xff")
    follower.receive(topics.status(run, "a02"), b"\x01")
    follower.receive(topics.telemetry(run, "zz"), batch(run, "zz", tax=9.0))
    assert dict(follower.rejected) == {"topic": 2, "undecodable": 1, "status": 1}
    assert follower.frames.used == 4


@pytest.mark.broker
async def test_observer_receives_measurements_and_statuses_and_cannot_publish() -> None:
    observer, agent = observer_grant("r"), agent_grant("r", "a", ("b",), ("b",))
    heard: dict[str, list[str]] = {"observer": [], "agent": []}
    all_came = asyncio.Event()
    async with EmbeddedBroker([observer, agent]) as broker:

        async def join(name: str, grant: object, filters: list[str]) -> object:
            address = replace(broker.address, user=grant.user, password=grant.password)

            def receive(topic: str, payload: bytes) -> None:
                heard[name].append(topic)
                if len(heard["observer"]) >= 2 and heard["agent"]:
                    all_came.set()

            transport = make_transport("builtin", address, name, receive)
            await transport.open()
            await transport.subscribe(filters)
            return transport

        one = await join("observer", observer, ["r/+/telemetry", "r/+/status"])
        other = await join("agent", agent, ["r/a/status"])
        one.publish("r/a/status", b"forged")
        other.publish("r/a/say", b"not for observers")
        other.publish("r/a/telemetry", b"1")
        other.publish("r/a/status", b"2")
        async with asyncio.timeout(WAIT):
            await all_came.wait()
        await one.close()
        await other.close()
    assert heard == {"observer": ["r/a/telemetry", "r/a/status"], "agent": ["r/a/status"]}


@pytest.mark.processes
async def test_follower_sees_a_run_begin_play_and_end_with_its_whole_record(tmp_path: Path) -> None:
    out = tmp_path / "run"
    async with Live("star-9", hosts=1, out=out) as live, asyncio.timeout(WAIT):
        await live.until(lambda: "observer" in (scene.read_live_info(out) or {}), "it says where to look on")
        follower = RunFollower(scene.read_scene(out))
        follower.open()
        assert follower.live
        await asyncio.gather(follower.follow(), live.task)
    assert not follower.live
    assert not (out / "live.json").exists()
    assert not (out / "events.jsonl").exists(), "nothing has happened"
    result = json.loads((out / "result.json").read_text())
    assert follower.status_to_json()["outcome"]["rounds"] == result["rounds"]
    again = RunFollower(scene.read_scene(out))
    again.open()
    assert follower.frames.encode_range(0, follower.frames.used) == again.frames.encode_range(
        0, again.frames.used
    )
    assert dict(follower.rejected) == {}


def test_run_that_ends_while_watched_is_not_shown_as_interrupted(
    recorded: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    run_dir = tmp_path / "run"
    shutil.copytree(recorded, run_dir)
    result = (run_dir / "result.json").rename(tmp_path / "result.json")
    directory.mark_run_live(run_dir)

    def and_then_it_ends(ask: Callable[[Path], Any]) -> Callable[[Path], Any]:
        def asked(where: Path) -> Any:
            answer = ask(where)
            if result.exists():
                result.rename(run_dir / "result.json")
                directory.mark_run_ended(run_dir)
            return answer

        return asked

    for name in ("read_live_info", "read_stored_outcome"):
        monkeypatch.setattr(scene, name, and_then_it_ends(getattr(scene, name)))
    follower = RunFollower(scene.read_scene(run_dir))
    follower.open()
    assert not follower.live
    assert follower.status_to_json()["outcome"]["rounds"] > 30


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
async def test_injected_faults_appear_on_the_timeline(tmp_path: Path) -> None:
    out = tmp_path / "run"
    overrides = [
        *ENDLESS,  # the run must last until the fault is injected
        "recovery.restart=true",
        "recovery.durable=snapshot",
        'faults.event=[{kind="crash", at=0.0, agents=["a03"], down=0.2}]',
    ]
    async with Live("star-9", *overrides, out=out) as live:
        await live.until(lambda: "back" in [e["kind"] for e in events.read_events(out)], "the agent is back")
        follower = RunFollower(scene.read_scene(out))
        follower.open()
    kinds = [(event["kind"], event["agents"]) for event in follower.events]
    assert kinds == [("crash", [3]), ("down", [3]), ("back", [3])]
    assert follower.events[0]["text"] == "crash a03 for 0.2 s"
    times = [event["time"] for event in follower.events]
    assert times == sorted(times)
