"""Test a generated project with a real Mosquitto, running each container's command as a process."""

import json
import time
import urllib.request
from dataclasses import replace
from pathlib import Path

import pytest

from tests.deploy.conftest import TREE
from tests.deploy.deployment import WAIT
from tests.deploy.someone import RecordingClient, address_of
from tests.show.page.conftest import locate
from vicinal import run
from vicinal._results.record.measurements import parquet as record
from vicinal.broker import topics
from vicinal.broker.transport import BrokerError, BrokerRefused

pytestmark = [pytest.mark.mosquitto, pytest.mark.broker, pytest.mark.processes]

CHANNELS = ("words", "private words", "status", "telemetry", "report")


def topic_of(agent, channel, run_id):
    private = topics.to(run_id, agent, "a00")
    makers = {"status": topics.status, "telemetry": topics.telemetry, "report": topics.report}
    return private if channel == "private words" else makers.get(channel, topics.say)(run_id, agent)


# -- Tests of the finished run and its services --


@pytest.fixture(scope="module")
def recorded(judged):
    """Return the run directory that the recorder wrote."""
    (run_dir,) = (judged.project.out / "runs").iterdir()
    return run_dir


@pytest.fixture(scope="module")
def virtual(tmp_path_factory):
    """Run the demo scenario in virtual time and return its run directory."""
    out = tmp_path_factory.mktemp("virtual") / "run"
    run(TREE, virtual=True, plot=False, out=out)
    return out


@pytest.mark.extended("starts real processes")
def test_the_recorder_judges_the_run_as_vicinal_run_does(judged, recorded, virtual):
    found = json.loads((recorded / "result.json").read_text())
    expected = json.loads((virtual / "result.json").read_text())
    for key in (
        "allocation",
        "prices",
        "taxes",
        "rounds",
        "play_rounds",
        "parameters",
        "diameter",
        "messages",
    ):
        assert found[key] == expected[key], key
    assert found["mode"] == "observed"
    assert found["run"] == recorded.name == judged.project.run
    assert "all converged" in judged.out("recorder")
    printed = " ".join(judged.out("recorder").split())
    assert "sold to the others" in printed  # the demo explains its negative share
    assert "delta" not in printed


@pytest.mark.extended("starts real processes")
def test_the_record_is_that_of_a_run_in_virtual_time(judged, recorded, virtual):
    found, expected = record.read_record(recorded), record.read_record(virtual)
    assert len(found) == len(expected)
    for column in ("agents", "names"):
        assert getattr(found, column) == getattr(expected, column)
    for column in ("agent", "round", "name", "value"):
        assert (getattr(found, column) == getattr(expected, column)).all(), column
    assert "incomplete" not in judged.err("recorder")


@pytest.mark.extended("starts real processes")
def test_the_page_shows_the_run_and_its_end(judged, recorded):
    judged.healthy("page")
    url = locate((judged.folder("page") / "out").read_text().split()[1], "run")
    assert url.startswith(f"http://127.0.0.1:{judged.ports[8230]}/run?token=")
    deadline = time.monotonic() + WAIT
    while (shown := json.load(urllib.request.urlopen(url)))["sketch"]["outcome"] is None:
        assert time.monotonic() < deadline
        time.sleep(0.05)
    result = json.loads((recorded / "result.json").read_text())
    assert shown["run"] == judged.project.run
    assert shown["sketch"]["outcome"]["rounds"] == result["rounds"]
    assert not (recorded / "live.json").exists()


@pytest.mark.extended("starts real processes")
def test_containers_are_healthy_by_their_own_checks(judged):
    for service in judged.document["services"]:
        if service != "recorder":
            judged.healthy(service)


@pytest.mark.extended("starts real processes")
def test_finished_agents_stay_up_and_are_silent(judged):
    for k in range(7):
        assert judged.processes[f"agent-a0{k}"].poll() is None
        assert judged.out(f"agent-a0{k}") == judged.err(f"agent-a0{k}") == ""


@pytest.mark.extended("starts real processes")
def test_the_broker_does_not_run_as_root(judged):
    assert Path(f"/proc/{judged.processes['broker'].pid}").stat().st_uid == judged.project.owner[0] != 0


@pytest.mark.extended("starts real processes")
def test_the_broker_finds_nothing_wrong_with_its_files(judged):
    said = judged.err("broker").lower()
    assert "mosquitto version" in said
    for word in ("warning", "deprecated", "world readable"):
        assert word not in said


# -- Test that the broker lets only neighbours communicate. The neighbours of a01 are a00, a03 and a04 --


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("channel", CHANNELS)
async def test_agent_cannot_read_a_non_neighbour(emptied, channel):
    topic = topic_of("a02", channel, emptied.project.run)
    await reaches_the_recorder_only(emptied, "a02", topic, topic)


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("channel", ["telemetry", "report"])
async def test_an_agent_cannot_read_what_a_neighbour_measures_and_reports(emptied, channel):
    topic = topic_of("a03", channel, emptied.project.run)
    await reaches_the_recorder_only(emptied, "a03", topic, topic)


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("wildcard", ["#", "{run}/#", "{run}/+/say", "+/+/say", "{run}/a02/#"])
async def test_wildcards_give_an_agent_no_messages_from_non_neighbours(emptied, wildcard):
    topic = topics.say(emptied.project.run, "a02")
    await reaches_the_recorder_only(emptied, "a02", topic, wildcard.format(run=emptied.project.run))


async def reaches_the_recorder_only(emptied, speaker, topic, asked):
    """Assert that a message on ``topic`` reaches the recorder, but not agent a01, which subscribes to the
    topic without permission.
    """
    run_id = emptied.project.run
    own = topics.status(run_id, "a01")
    async with (
        RecordingClient(address_of(emptied, "agent-a01")) as spy,
        RecordingClient(address_of(emptied, f"agent-{speaker}")) as speaking,
        RecordingClient(address_of(emptied, "recorder", "recorder")) as witness,
    ):
        await witness.transport.subscribe([topic])
        await spy.transport.subscribe([asked, own])
        speaking.transport.publish(topic, b"secret")
        await witness.until_heard(topic, b"secret")
        # Send a marker message to the eavesdropping client, and wait for it. The broker has already routed
        # the secret message, so any leaked copy would arrive before the marker.
        spy.transport.publish(own, b"mark")
        await spy.until_heard(own, b"mark")
        assert topic not in spy.heard
        assert {heard.split("/")[1] for heard in spy.heard} <= {"a00", "a01", "a03", "a04"}


@pytest.mark.extended(
    only=[
        "words-a neighbour",
        "private words-a stranger",
        "status-a stranger",
        "telemetry-a neighbour",
        "report-a stranger",
    ]
)
@pytest.mark.parametrize("victim", ["a00", "a02"], ids=["a neighbour", "a stranger"])
@pytest.mark.parametrize("channel", CHANNELS)
async def test_an_agent_cannot_write_as_another(emptied, channel, victim):
    topic = topic_of(victim, channel, emptied.project.run)
    own = topics.telemetry(emptied.project.run, "a01")
    async with (
        RecordingClient(address_of(emptied, "agent-a01")) as forger,
        RecordingClient(address_of(emptied, "recorder", "recorder")) as witness,
    ):
        await witness.transport.subscribe([topic, own])
        forger.transport.publish(topic, b"forged")
        forger.transport.publish(own, b"genuine")
        await witness.until_heard(own, b"genuine")
        assert witness.heard.get(topic) != b"forged"


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize(("mute", "witness"), [("recorder", "judge"), ("judge", "recorder")])
async def test_user_that_reads_all_agents_cannot_publish(emptied, mute, witness):
    forged = topics.report(emptied.project.run, "a01")
    async with (
        RecordingClient(address_of(emptied, "recorder", mute)) as silent,
        RecordingClient(address_of(emptied, "recorder", witness)) as hearing,
        RecordingClient(address_of(emptied, "agent-a02")) as agent,
    ):
        genuine = topics.report(emptied.project.run, "a02")
        await hearing.transport.subscribe([forged, genuine])
        await silent.transport.subscribe([genuine])
        silent.transport.publish(forged, b"forged")
        # Once the broker acknowledges this subscription, it has also processed the forged message.
        await silent.transport.subscribe([forged])
        agent.transport.publish(genuine, b"genuine")
        await hearing.until_heard(genuine, b"genuine")
        assert hearing.heard.get(forged) != b"forged"


@pytest.mark.extended("starts real processes")
async def test_judge_does_not_receive_messages_between_agents(emptied):
    run_id = emptied.project.run
    async with (
        RecordingClient(address_of(emptied, "recorder", "judge")) as judge,
        RecordingClient(address_of(emptied, "agent-a02")) as agent,
    ):
        await judge.transport.subscribe([f"{run_id}/#"])
        agent.transport.publish(topics.say(run_id, "a02"), b"words")
        agent.transport.publish(topics.report(run_id, "a02"), b"report")
        await judge.until_heard(topics.report(run_id, "a02"), b"report")
        assert topics.say(run_id, "a02") not in judge.heard


@pytest.mark.extended("starts real processes")
async def test_client_id_of_an_agent_cannot_be_taken_over(emptied):
    async with RecordingClient(address_of(emptied, "agent-a05")) as victim:
        async with RecordingClient(address_of(emptied, "agent-a06"), client_id="agent-a05"):
            await victim.transport.subscribe([topics.status(emptied.project.run, "a05")])
        assert victim.lost == []


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize(("user", "password"), [(None, None), ("agent-a01", "wrong"), ("nobody", "wrong")])
async def test_unknown_users_are_refused(emptied, user, password):
    stranger = RecordingClient(
        replace(address_of(emptied, "agent-a01"), user=user, password=password), "stranger"
    )
    with pytest.raises(BrokerRefused):
        await stranger.transport.open()


@pytest.mark.extended("starts real processes")
async def test_no_traffic_is_unencrypted(emptied):
    plain = RecordingClient(replace(address_of(emptied, "agent-a01"), tls=False))
    with pytest.raises(BrokerError):
        await plain.transport.open(2.0)
