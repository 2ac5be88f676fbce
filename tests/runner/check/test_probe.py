"""Test that ``vicinal check --probe`` passes if the broker lets only neighbours communicate, and fails if an
agent has excess permissions.
"""

import dataclasses
import re

import pytest

from vicinal.broker import access, topics
from vicinal.broker.embedded import EmbeddedBroker
from vicinal.broker.transport import Address, BrokerError
from vicinal.errors import UserError
from vicinal.runner._check import permission_probe
from vicinal.runner._launch.hosts.start_message import build_start_message
from vicinal.topologies import load_scenario

pytestmark = pytest.mark.broker

RUN = "run1"


@pytest.fixture(scope="module")
def ring():
    return load_scenario("ring-12", ["topology.agents=5"])


def users(loaded):
    return {
        i: permission_probe.ProbedUser(permission_probe.create_agent_grant(RUN, config), (i,))
        for i, config in loaded.parts(RUN).items()
    }


async def probe_broker(loaded, agents, leak=None):
    """Start a broker with permissions derived from the graph, probe it, and return the verdict. The optional
    function ``leak`` gives agent a00 excess permissions.
    """
    witness = access.recorder_grant(RUN)
    grants = [leak(user.grant) if leak and i == "a00" else user.grant for i, user in agents.items()]
    async with EmbeddedBroker([*grants, witness]) as broker:
        place = permission_probe.ProbeTarget(RUN, broker.address, "builtin", tuple(agents.values()), witness)
        return await permission_probe.check_topic_permissions(place, loaded, "a broker")


@pytest.mark.extended(but=["host"])
@pytest.mark.parametrize("connections", ["agent", "host"])
async def test_scenario_permissions_allow_no_forbidden_access(connections):
    loaded = load_scenario("ring-12", ["topology.agents=5", f"broker.connections={connections}"])
    line = await permission_probe.probe_embedded_broker(loaded, RUN)
    assert (line.verdict, line.number) == ("pass", 0.0), line.reason


LEAKS = {
    "reads a stranger": ({"subscribe": (topics.say(RUN, "a02"),)}, "agent-a00 received run1/a02/say"),
    "reads what is private": ({"subscribe": (topics.to(RUN, "a01", "a02"),)}, "received run1/"),
    "reads by a wildcard": ({"subscribe": (topics.everything_of(RUN),)}, "agent-a00 received run1/"),
    "writes as another": ({"publish": (topics.say(RUN, "a01"),)}, "agent-a00 published on run1/a01/say"),
}


@pytest.mark.extended(only=["reads a stranger"])
@pytest.mark.parametrize("leak", LEAKS)
async def test_probe_reports_every_forbidden_access_that_a_broker_allows(ring, leak):
    more, complaint = LEAKS[leak]
    if leak == "reads what is private":
        # Let agent a00 eavesdrop on direct messages from a03 to a02. Eavesdropping on a01 would show nothing:
        # the probe makes a01 send only to its alphabetically first neighbour, which is a00 itself.
        more = {"subscribe": (topics.to(RUN, "a03", "a02"),)}

    def leaky(grant):
        return dataclasses.replace(grant, **{key: (*getattr(grant, key), *own) for key, own in more.items()})

    line = await probe_broker(ring, users(ring), leaky)
    assert line.verdict == "fail"
    assert complaint in line.flaw


def told(loaded, grants, agents):
    configs = loaded.parts(RUN)
    credentials = {
        i: {"user": grants[i].user, "password": grants[i].password, "client_id": i} for i in agents
    }
    return [
        build_start_message(
            [configs[i]],
            Address("broker", 8883).place(),
            client="builtin",
            protocol="vicinal.interface.registry:protocol_of",
            access=credentials,
            shared=None,
            stores={},
            sync=False,
            import_path=[],
            patient=True,
        )
        for i in agents
    ]


async def test_running_broker_is_probed_with_the_credentials_of_the_processes(ring):
    grants = {i: user.grant for i, user in users(ring).items()}
    witness = access.recorder_grant(RUN)
    recorder = {"recorder": {"user": witness.user, "password": witness.password}}
    async with EmbeddedBroker([*grants.values(), witness]) as broker:
        processes = told(ring, grants, ["a00", "a02"])
        line = await permission_probe.probe_running_broker(ring, broker.address, [*processes, recorder])
        assert line.verdict == "pass"
        blind = await permission_probe.probe_running_broker(ring, broker.address, processes)
        assert blind.verdict == "not checked"
        assert "recorder" in blind.reason
        with pytest.raises(UserError, match="add the file of at least one agent"):
            await permission_probe.probe_running_broker(ring, broker.address, [recorder])


async def test_unresponsive_broker_is_a_usage_error(ring):
    grants = {i: user.grant for i, user in users(ring).items()}
    with pytest.raises(UserError, match=r"--probe: mqtt://127\.0\.0\.1:9"):
        await permission_probe.probe_running_broker(
            ring, Address("127.0.0.1", 9), told(ring, grants, ["a00"])
        )


async def test_the_probe_counts_its_attempts(ring):
    line = await probe_broker(ring, {i: user for i, user in users(ring).items() if i in ("a00", "a01")})
    # Each forges the other's 4 topics. Besides 8 wildcards, only the other's telemetry is forbidden to read.
    assert re.findall(r"\d+", line.reason) == ["2", "18", "8"]


async def test_one_user_can_fail_the_probe_but_not_pass_it(ring):
    def read_all(grant):
        return dataclasses.replace(grant, subscribe=(*grant.subscribe, topics.everything_of(RUN)))

    alone = {"a00": users(ring)["a00"]}
    assert [(await probe_broker(ring, alone, leak)).verdict for leak in (None, read_all)] == [
        "not checked",
        "fail",
    ]


async def test_the_probe_does_not_pass_if_its_witness_hears_nothing(ring, monkeypatch):
    open_connection = permission_probe._open_connection

    async def open_and_lose_the_witness(stack, target, user):
        connection = await open_connection(stack, target, user)
        return (
            connection if user.agents else dataclasses.replace(connection, received=[], lost="witness lost")
        )

    monkeypatch.setattr(permission_probe, "_open_connection", open_and_lose_the_witness)
    with pytest.raises(BrokerError, match="witness lost"):
        await probe_broker(ring, {"a00": users(ring)["a00"]})
