"""The guide's script fails in a real process, after a real Mosquitto's crash, as it does in a simulation."""

import contextlib
import subprocess
import sys

import paho.mqtt.publish
import pytest

from tests.docs.blocks import DOCS, blocks
from tests.explore.programs.running import crash, simulate, write
from tests.ports import choose_free_port
from vicinal.broker.embedded import find_server
from vicinal.broker.transport import BrokerError

pytestmark = [
    pytest.mark.mosquitto,
    pytest.mark.broker,
    pytest.mark.processes,
    pytest.mark.extended("starts Mosquitto"),
]
SUBSCRIBE = 'client.subscribe("lamp/set")'


@contextlib.contextmanager
def running(*command):
    """Yield the lines of a process's standard error."""
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield process.stderr
        finally:
            process.kill()


def read_until(log, text):
    lines = []
    for line in log:
        lines.append(line)
        if text in line:
            return "".join(lines)
    raise AssertionError(f"Mosquitto has ended without {text!r}: {lines}")


def obeys(log, port):
    """Send a command, and return whether the lamp reports its state before its next ping."""
    read_until(log, "Received PINGREQ")  # by now it has subscribed, if it ever will
    paho.mqtt.publish.single("lamp/set", "ON", qos=1, hostname="127.0.0.1", port=port)
    before_command = read_until(log, "Received DISCONNECT")
    return "'lamp'" in before_command + read_until(log, "Received PINGREQ")


@pytest.mark.parametrize("is_repaired", [False, True])
def test_the_lamp_is_deaf_after_a_restart_of_the_broker_unless_it_is_repaired(is_repaired):
    try:
        mosquitto = find_server("mosquitto")
    except BrokerError as error:
        pytest.skip(str(error))
    port = choose_free_port()
    script = next(one.text for one in blocks(DOCS / "guides/mqtt-programs.md") if SUBSCRIBE in one.text)
    script = script.replace('"broker", keepalive=5', f'"127.0.0.1", {port}, keepalive=2')
    if is_repaired:
        script = script.replace(SUBSCRIBE, f"client.on_connect = lambda *_: {SUBSCRIBE}")
    write("lamp.py", script)
    write("mosquitto.conf", f"listener {port} 127.0.0.1\nallow_anonymous true\nlog_type all\n")

    broker = {"port": port, "publish": [(9, "lamp/set", "ON")]}
    final = simulate("lamp.py", host="127.0.0.1", broker=broker, faults=crash(3, "127.0.0.1")).run()
    assert ("lamp" in final.states["127.0.0.1"]["retained"]) == is_repaired

    with contextlib.ExitStack() as lamp:
        with running(mosquitto, "-c", "mosquitto.conf") as log:
            read_until(log, "running")
            lamp.enter_context(running(sys.executable, "lamp.py"))
            assert obeys(log, port)
        with running(mosquitto, "-c", "mosquitto.conf") as log:
            assert obeys(log, port) == is_repaired
