"""Test that a run reports which required feature an external broker lacks, and that it succeeds on a
broker that meets only the minimum requirements.
"""

import asyncio
import contextlib
import re
from functools import partial

import pytest

from tests.broker.conftest import nobody
from tests.broker.limited import LimitedBroker
from tests.runner.launch.live import outcome
from vicinal import RunFailed, UserError, run_async
from vicinal.broker._probe import BrokerProbe
from vicinal.broker.embedded import find_server
from vicinal.broker.transport import BrokerError
from vicinal.node._process.connection import ReconnectingConnection
from vicinal.runner._launch import external_broker

both_clients = pytest.mark.parametrize("client", ["builtin", "aiomqtt"])
WIDE_VOTE = """
topology = { generator = "star", agents = 3 }
environment = { kind = "alternatives", alternatives = 250, scores = { uniform = [0.0, 1.0] } }
mechanism = { name = "apex-voting", rounds = 10, lag = 1 }
record = { every = 0 }
"""


@pytest.mark.extended(
    only=[
        "limits0-allow retained messages-aiomqtt",
        "limits1-allow last wills-aiomqtt",
        "limits2-only 19 connections, and the run needs 20-aiomqtt",
    ]
)
@both_clients
@pytest.mark.parametrize(
    ("limits", "message"),
    [
        ({"retain": "close"}, "allow retained messages"),
        ({"wills": "close"}, "allow last wills"),
        ({"connections": 19}, "only 19 connections, and the run needs 20"),
        ({"keepalive": 44}, r"a keep-alive of 45 s \(Mosquitto: max_keepalive\)$"),
    ],
)
async def test_the_probe_names_what_is_missing(client, limits, message):
    async with LimitedBroker(**limits) as broker:
        with pytest.raises(BrokerError, match=message):
            await external_broker.check_broker_features(broker.address, client, "r", connections=20)


@both_clients
async def test_the_probe_accepts_exact_limits_and_leaves_no_retained_message(client):
    async with LimitedBroker(connections=20, keepalive=45) as broker:
        await external_broker.check_broker_features(
            broker.address, client, "r", connections=20, warn=pytest.fail
        )
        assert broker.retained == {}


@contextlib.asynccontextmanager
async def mosquitto_with(setting, tmp_path):
    try:
        program = find_server("mosquitto")
    except BrokerError as error:
        pytest.skip(str(error))
    with nobody() as address:
        (tmp_path / "conf").write_text(
            f"listener {address.port} 127.0.0.1\nallow_anonymous true\n{setting}\n"
        )
    server = await asyncio.create_subprocess_exec(
        program, "-c", tmp_path / "conf", stderr=asyncio.subprocess.PIPE
    )
    try:
        await server.stderr.readuntil(b" running\n")
        yield address
    finally:
        server.kill()
        await server.communicate()


@pytest.mark.extended(but=["max_connections 5-only 5 connections"])
@pytest.mark.mosquitto
@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ("max_connections 5", "only 5 connections"),
        ("retain_available false", "allow retained messages"),
    ],
)
async def test_the_probe_names_a_setting_of_mosquitto(setting, message, tmp_path):
    async with mosquitto_with(setting, tmp_path) as address:
        with pytest.raises(BrokerError, match=message):
            await external_broker.check_broker_features(address, "builtin", "r", connections=10)


@pytest.mark.extended("starts real processes")
@pytest.mark.mosquitto
@pytest.mark.parametrize(
    ("setting", "sizes"), [("max_packet_size 2000", range(1900, 2000)), ("message_size_limit 2000", [2000])]
)
async def test_the_probe_finds_the_size_limit_of_mosquitto(setting, sizes, tmp_path):
    async with mosquitto_with(setting, tmp_path) as address:
        assert await find_size_limit(address) in sizes


@pytest.mark.parametrize(
    ("limits", "found"),
    [({"payload": 3000}, None), ({"payload": 2999}, 2999), ({"payload": 1234, "oversized": "ignore"}, 1234)],
)
async def test_the_probe_finds_a_size_limit(limits, found):
    async with LimitedBroker(**limits) as broker:
        assert await find_size_limit(broker.address) == found


def find_size_limit(address):
    return BrokerProbe(address, "builtin", "r/t", external_broker.PROBE_TIMEOUT).find_size_limit(3000)


@both_clients
async def test_a_long_step_needs_its_keep_alive_before_the_start(client):
    keys = {"synchrony.step_timeout": 300, "broker.client": client}
    async with LimitedBroker(keepalive=599) as broker:
        with pytest.raises(UserError, match=r"keep-alive of 600 s .* twice synchrony\.step_timeout"):
            await run_async("star-9", broker=str(broker.address), overrides=keys)


async def test_a_run_without_wills_does_not_require_them():
    async with LimitedBroker(wills="close") as broker:
        await external_broker.check_broker_features(
            broker.address, "builtin", "r", wills=False, warn=pytest.fail
        )


@pytest.mark.parametrize(("feature", "message"), [("retain", "retained messages"), ("wills", "last will")])
async def test_a_silently_ignored_feature_is_a_warning(feature, message, monkeypatch):
    monkeypatch.setattr(external_broker, "PROBE_TIMEOUT", 2.0)
    warnings = []
    async with LimitedBroker(**{feature: "ignore"}) as broker:
        await external_broker.check_broker_features(broker.address, "builtin", "r", warn=warnings.append)
    (warning,) = warnings
    assert message in warning


async def test_one_lost_message_is_no_size_limit():
    class Unlucky(LimitedBroker):
        def _publish(self, *message):
            super()._publish(*message)
            self.payload = 10_000

    async with Unlucky(payload=0, oversized="ignore") as broker:
        assert await BrokerProbe(broker.address, "builtin", "r/t", 30).find_size_limit(3000) is None


@pytest.mark.extended("starts real processes")
async def test_a_run_needs_one_connection_per_agent_and_one_for_the_recorder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    async with LimitedBroker(filters=8, connections=9) as broker:
        with pytest.raises(UserError, match="only 9 connections, and the run needs 10"):
            await run_async("star-9", broker=str(broker.address))
        broker.connections = 10
        result = await run_async("star-9", broker=str(broker.address), hosts=2, plot=False)
    assert outcome(result) == outcome(await run_async("star-9", lockstep=True, plot=False))


@pytest.mark.extended(but=["close"])
@pytest.mark.parametrize("oversized", ["close", "ignore"])
async def test_agents_report_a_size_limit_that_the_probe_missed(oversized, tmp_path, monkeypatch):
    async def skip(*arguments, **options):
        pass

    monkeypatch.setattr("vicinal.runner._launch.broker_run.check_broker_features", skip)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "vote.toml").write_text(WIDE_VOTE)
    async with LimitedBroker(payload=1500, oversized=oversized) as broker:
        with pytest.raises(RunFailed, match=r"agent a0\d: .* message of \d,\d{3} bytes, only up to 1,500"):
            await run_async("vote.toml", broker=str(broker.address), plot=False)


@both_clients
async def test_repeated_losses_are_reported_with_the_message_size(client):
    async with LimitedBroker(payload=1500) as broker, asyncio.timeout(60), asyncio.TaskGroup() as tasks:
        reports = asyncio.Queue()
        connection = ReconnectingConnection(client, broker.address, "x", lambda topic, payload: None)
        send = partial(connection.publish, "r/a/say", bytes(2000))
        keeping = tasks.create_task(connection.keep(["t"], send, on_unstable=reports.put_nowait))
        assert re.search(r"lost 3 times .* 2,000 bytes, on r/a/say", await reports.get())
        keeping.cancel()


@both_clients
async def test_a_limit_on_subscriptions_is_named(client):
    async with LimitedBroker(subscriptions=50) as broker:
        connection = ReconnectingConnection(client, broker.address, "x", lambda topic, payload: None)
        limit = "granted only 50 of a connection's 52 subscriptions; the broker may limit their number"
        with pytest.raises(BrokerError, match=f"{limit}.* an anonymous user may not subscribe to t50, t51$"):
            await connection.keep([f"t{k}" for k in range(52)], pytest.fail)
