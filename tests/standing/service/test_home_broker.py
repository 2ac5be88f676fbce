"""Test that an owner's topics stay off the operator's broker in a network with keys."""

import json
import os
import re
import shlex
import signal
import socket
import stat
import sys
import tomllib

import psutil
import pytest

import vicinal
from tests.standing.service.conftest import confirmed, needs_clients
from tests.standing.service.test_keys import draw_keys
from vicinal._cli.entry_point import main

pytestmark = [pytest.mark.broker, pytest.mark.processes, needs_clients]
TOPICS = ("input", "schedule", "decision", "limit", "problems", "availability")


async def set_keys(garage):
    assert await garage.change("set-keys", *draw_keys(garage, "abc")) == 0


async def overhear(garage, member):
    """Return the feeds of all that the operator's broker tells a member's owner."""
    return [await garage.subscribe(member, f"{member}/{topic}", str, wait=False) for topic in TOPICS]


async def wait_for_decisions(agent, count=3):
    agent.feed.skip()
    return [await agent.feed.until(confirmed(members=3)) for _ in range(count)]


@pytest.mark.extended("starts real processes")
async def test_the_operator_gets_only_the_topics_of_an_owner_who_trusts_it(make_garage):
    garage = make_garage()
    await set_keys(garage)
    await garage.serve()
    overheard = await overhear(garage, "a")
    a, b, _ = await garage.join("a"), await garage.join("b", trust_operator=True), await garage.join("c")
    decisions = await garage.subscribe("b", "b/decision")
    for member in "ab":
        await garage.publish(member, f"{member}/input/set", '{"tag": "from the operator"}')
    await decisions.until(confirmed(members=3, tag="from the operator"))
    assert {decision["tag"] for decision in await wait_for_decisions(a)} == {None}
    # This is how mosquitto_sub prints the empty messages that delete retained ones.
    assert {text for feed in overheard for text in feed.items} <= {"(null)"}
    assert "broker" not in a.problems | b.problems


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("restarts", [True, False], ids=["at a start", "when keys arrive"])
async def test_an_agent_deletes_what_it_has_retained_on_the_operators_broker(make_garage, server, restarts):
    garage = make_garage()
    await garage.serve(server)
    for member in "bc":
        await garage.join(member)
    if restarts:
        async with vicinal.join(garage.file, **garage.arguments("a")):
            await (await garage.subscribe("a", "a/decision", str)).until("confirmed")
        await set_keys(garage)
        a = await garage.join("a")
    else:
        a = await garage.join("a")
        await (await garage.subscribe("a", "a/decision", str)).until("confirmed")
        await set_keys(garage)
        await a.feed.until(lambda _: a._service.member.config.keys)
    await wait_for_decisions(a, 1)
    overheard = await overhear(garage, "a")
    await garage.publish("a", "a/input/set", '{"tag": "from the operator"}')
    assert {decision["tag"] for decision in await wait_for_decisions(a)} == {None}
    assert [feed.items for feed in overheard] == [[]] * len(TOPICS)


@pytest.mark.extended("starts real processes")
async def test_the_command_starts_by_its_own_advice_and_survives_its_home_broker(make_garage):
    garage = make_garage()
    await set_keys(garage)
    await garage.serve()
    refused = await garage.start_agent("a")
    assert await refused.wait() == 2
    await refused.reading
    command, options = re.search(
        r"`(.*)`, and give the agent (.*)\. If", " ".join(refused.log.items)
    ).groups()
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    home = await garage.start(sys.executable, "-m", *shlex.split(command), "--port", port)
    options = options.replace(":1884", f":{port}")
    await home.log.until(options)
    a = await garage.start_agent("a", *shlex.split(options))
    for member in "bc":
        await garage.join(member)
    await a.feed.until(confirmed(members=3))

    (server,) = (x for x in psutil.Process(home.pid).children(recursive=True) if "nats" in x.name())
    os.kill(server.pid, signal.SIGKILL)
    await home.log.until("serving")
    login_file = garage.root / "a/home.login"
    assert stat.S_IMODE(login_file.stat().st_mode) == 0o600
    login = tomllib.loads(login_file.read_text())
    address = "-h", "127.0.0.1", "-p", port
    assert await (await garage.start("mosquitto_pub", *address, "-t", "garage/a/input/set", "-n")).wait() != 0
    client = *address, "-u", login["user"], "-P", login["password"]
    everything = await garage.start("mosquitto_sub", *client, "-t", "garage/#")
    await everything.feed.until("online")
    await garage.start(
        "mosquitto_pub", *client, "-t", "garage/a/input/set", "-m", json.dumps({"tag": "home"})
    )
    await a.feed.until(confirmed(members=3, tag="home"))


async def test_a_device_over_mqtt_needs_a_broker_for_its_topics(make_garage):
    garage = make_garage()
    await set_keys(garage)
    for options, cause in [
        ({"device": True}, "needs a home broker.*home_broker='mqtt://127.0.0.1:1884'.*trust_operator=True"),
        ({"home_broker": f"mqtt://127.0.0.1:{garage.port}"}, "is the operator's"),
        ({"home_broker": f"mqtt://127.0.0.1:{garage.port}", "trust_operator": True}, "omit one"),
    ]:
        with pytest.raises(vicinal.UserError, match=cause):
            await garage.join("a", **options)
    (garage.root / "a/mqtt-device").touch()
    with pytest.raises(vicinal.UserError, match=r"delete .*mqtt-device"):
        await garage.join("a")
    assert (await garage.join("a", trust_operator=True)).name == "a"


def test_a_home_broker_names_the_option_for_another_port(tmp_path, capsys):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        assert (
            main(["network", "home-broker", f"--state={tmp_path}", f"--port={taken.getsockname()[1]}"]) == 2
        )
    assert "choose another with --port" in capsys.readouterr().err
