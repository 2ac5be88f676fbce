"""Tests of the permissions derived from the graph, and of their NATS and Mosquitto configurations."""

import asyncio
import base64
import hashlib
import json
import re
from dataclasses import dataclass, replace

import pytest

from tests.broker.conftest import RUN, WAIT
from vicinal.broker import access, topics
from vicinal.broker.transport import BrokerError
from vicinal.broker.workload import Workload


@dataclass(frozen=True)
class Place:
    agent: str
    in_neighbours: tuple[str, ...]
    out_neighbours: tuple[str, ...]


def test_agent_publishes_as_itself_and_subscribes_to_its_neighbours():
    grant = access.agent_grant("r", "b", in_neighbours=["c", "a"], out_neighbours=["d", "a"])
    assert set(grant.publish) == {
        *("r/b/say", "r/b/status", "r/b/telemetry"),
        *("r/b/to/a", "r/b/to/c", "r/b/to/d"),
    }
    assert set(grant.subscribe) == {
        "r/b/status",
        *("r/a/say", "r/a/status", "r/a/to/b"),
        *("r/c/say", "r/c/status", "r/c/to/b"),
        # Agent d listens to b, but b does not listen to d. So b receives d's acknowledgements but not its
        # broadcasts.
        *("r/d/status", "r/d/to/b"),
    }


def test_host_has_exactly_the_permissions_of_its_agents():
    places = [Place("a", ("b",), ("b",)), Place("b", ("a", "c"), ("a", "c"))]
    host = access.host_grant("r", "h1", places)
    agents = [
        access.agent_grant("r", place.agent, place.in_neighbours, place.out_neighbours) for place in places
    ]
    assert set(host.publish) == {topic for agent in agents for topic in agent.publish}
    assert set(host.subscribe) == {topic for agent in agents for topic in agent.subscribe}
    # A duplicate topic filter would deliver each message twice.
    assert len(host.subscribe) == len(set(host.subscribe))


def test_agents_publish_only_their_own_reports_and_only_without_a_runner():
    grant = access.agent_grant("r", "b", in_neighbours=["a"], out_neighbours=["a"])
    reporting = access.allow_reporting(grant, "r", ["b"])
    assert set(reporting.publish) - set(grant.publish) == {"r/b/report"}
    assert reporting.subscribe == grant.subscribe
    assert (reporting.user, reporting.password) == (grant.user, grant.password)


def test_judge_reads_reports_and_statuses_and_cannot_publish():
    judge = access.judge_grant("r")
    assert judge.publish == ()
    assert set(judge.subscribe) == {"r/+/report", "r/+/status"}


def test_mosquitto_acl_is_complete_and_lists_per_round_topics_first():
    grant = access.agent_grant("r", "b", in_neighbours=["a", "c"], out_neighbours=["a"])
    user, *rights = access.mosquitto_acl([grant]).splitlines()
    assert user == "user agent-b"
    assert rights[:3] == ["topic write r/b/say", "topic read r/a/say", "topic read r/c/say"]
    writes, reads = (
        [right.split()[2] for right in rights if right.startswith(f"topic {kind} ")]
        for kind in ("write", "read")
    )
    assert sorted(writes) == sorted(grant.publish)
    assert sorted(reads) == sorted(grant.subscribe)


def test_nobody_but_the_recorder_uses_wildcards():
    grants = [
        access.agent_grant("r", "a", ["b"], ["b"]),
        access.host_grant("r", "h", [Place("a", ("b",), ())]),
    ]
    for grant in grants:
        assert not any(re.search("[+#]", topic) for topic in (*grant.publish, *grant.subscribe))
    assert access.recorder_grant("r").publish == ()


def test_users_and_passwords_are_unique_and_hidden():
    grants = [
        access.agent_grant("r", "recorder", [], []),
        access.agent_grant("r", "h", [], []),
        access.host_grant("r", "h", []),
        access.recorder_grant("r"),
    ]
    assert len({grant.user for grant in grants}) == len({grant.password for grant in grants}) == 4
    assert all(grant.password not in repr(grant) for grant in grants)


def test_empty_permissions_do_not_grant_everything():
    nobody = access.Grant("nobody", "secret", (), ())
    text = access.nats_config([nobody], "127.0.0.1", 1883, "/tmp/js")
    user = json.loads(next(line for line in text.splitlines() if "nobody" in line))
    assert user["permissions"] == {"publish": {"deny": [">"]}, "subscribe": {"deny": [">"]}}


def test_with_one_way_edges_direct_messages_follow_the_broadcasts():
    grant = access.agent_grant("r", "b", in_neighbours=["a"], out_neighbours=["c"], one_way=True)
    assert [topic for topic in grant.publish + grant.subscribe if "/to/" in topic] == ["r/b/to/c", "r/a/to/b"]


def test_a_group_speaks_as_one_node_but_is_recorded_by_member():
    grant = access.party_grant("r", "0", Place("h", ("k",), ("k",)), ["a", "b"])
    assert set(grant.publish) == {"r/h/say", "r/h/status", "r/h/to/k", "r/a/telemetry", "r/b/telemetry"}


def test_nats_allows_the_subjects_that_a_filter_matches():
    text = access.nats_users([access.Grant("reader", "secret", (), ("r/#", "s/+/say"))])
    user = json.loads(next(line for line in text.splitlines() if "reader" in line))
    assert user["permissions"]["subscribe"] == {"allow": ["r.>", "r", "s.*.say"]}


@pytest.mark.parametrize(
    ("step", "deadline", "keepalive"), [(None, 60, 45), (1, 60, 30), (90.2, 91, 181), (1e5, 100_000, 65_535)]
)
def test_limits_grow_with_large_messages_and_long_steps(step, deadline, keepalive):
    workload = Workload(3, step)
    limits = {"max_payload": 3 * 4 << 20, "max_pending": 3 * 64 << 20, "write_deadline": f"{deadline}s"}
    assert access.nats_limits(workload) == limits
    assert workload.keepalive == keepalive


def test_a_mosquitto_password_file_verifies_the_password():
    line = access.mosquitto_passwords([access.Grant("ann", "secret", (), ())])
    user, version, rounds, salt, digest = line.split("$")
    expected = hashlib.pbkdf2_hmac("sha512", b"secret", base64.b64decode(salt), int(rounds))
    assert (user, version, base64.b64decode(digest)) == ("ann:", "7", expected)


@pytest.mark.parametrize("path", ["a\nb", "a\rb"])
def test_mosquitto_takes_no_path_with_a_line_break(path):
    with pytest.raises(BrokerError):
        access.require_mosquitto_values("a b", path)


async def nats_port(broker) -> int:
    """Wait for the server to log the port of its NATS listener, which opens after the MQTT port."""
    said = r"Listening for client connections on 127\.0\.0\.1:(\d+)"
    async with asyncio.timeout(WAIT):
        while not (port := re.search(said, broker.log)):  # noqa: ASYNC110  # no event to await
            await asyncio.sleep(0.01)
    return int(port[1])


async def ask_over_nats(broker, grant, *lines: str) -> str:
    """Send commands to the NATS listener as this user, and return the replies up to PONG."""
    reader, writer = await asyncio.open_connection("127.0.0.1", await nats_port(broker))
    try:
        hello = {"user": grant.user, "pass": grant.password, "verbose": False}
        writer.write("\r\n".join([f"CONNECT {json.dumps(hello)}", *lines, "PING", ""]).encode())
        async with asyncio.timeout(WAIT):
            return (await reader.readuntil(b"PONG")).decode()
    finally:
        writer.close()
        await writer.wait_closed()


# These tests use the NATS protocol, which admits the same users as the MQTT listener.
over_nats = pytest.mark.parametrize("server", ["nats"], indirect=True)


@pytest.mark.extended(but=["run1.b.say-nats"])
@over_nats
@pytest.mark.broker
@pytest.mark.parametrize(
    "subject",
    ["run1.b.say", "run1.a.to.c", "$MQTT.msgs.run1.b.say", "$MQTT.JSA.x.SL.y", "$JS.API.STREAM.LIST"],
)
async def test_nats_publish_elsewhere_is_denied(broker, grants, subject):
    said = await ask_over_nats(broker, grants["a"], f"PUB {subject} 1", "x")
    assert "Permissions Violation for Publish" in said


@pytest.mark.extended(but=[">-nats"])
@over_nats
@pytest.mark.broker
@pytest.mark.parametrize("subject", [">", "run1.>", "$MQTT.>", "$JS.>", "_INBOX.>", "run1.b.say"])
async def test_nats_subscription_elsewhere_is_denied(broker, grants, subject):
    said = await ask_over_nats(broker, grants["a"], f"SUB {subject} 1")
    assert "Permissions Violation for Subscription" in said


@over_nats
@pytest.mark.broker
async def test_nats_publish_that_is_granted_arrives(broker, grants, connect):
    b = await connect("b")
    await b.transport.subscribe([topics.say(RUN, "a")])
    said = await ask_over_nats(broker, grants["a"], "PUB run1.a.say 2", "hi")
    assert "Violation" not in said
    await b.until_received(topics.say(RUN, "a"), b"hi")


@over_nats
@pytest.mark.broker
async def test_nats_unknown_users_are_refused(broker, grants):
    with pytest.raises(asyncio.IncompleteReadError) as error:
        await ask_over_nats(broker, replace(grants["a"], password="wrong"))
    assert b"Authorization Violation" in error.value.partial
