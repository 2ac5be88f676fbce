"""Start the folders of ``vicinal deploy machines`` as processes, and wait for what they print."""

import asyncio
import json
import subprocess
import sys
import time

from tests.deploy.deployment import WAIT
from vicinal.broker.mqtt import make_transport
from vicinal.broker.transport import Address

VICINAL = (sys.executable, "-P", "-m", "vicinal")
RECORDER_IS_READY = "start the agents now"


class Program:
    """A running command, whose output goes to the files ``<log>.out`` and ``<log>.err``."""

    def __init__(self, launch, log):
        self._out = log.with_suffix(".out")
        self._err = log.with_suffix(".err")
        with self._out.open("w") as out, self._err.open("w") as err:
            self.process = launch(stdout=out, stderr=err)

    @property
    def out(self):
        return self._out.read_text()

    @property
    def err(self):
        return self._err.read_text()

    def wait_until(self, condition):
        deadline = time.monotonic() + WAIT
        while True:
            has_ended = self.process.poll() is not None
            if condition():
                return
            assert not has_ended, self.err
            assert time.monotonic() < deadline, self.err
            time.sleep(0.02)

    def wait_for_text(self, text):
        self.wait_until(lambda: text in self.out + self.err)
        return self

    def finish(self, code=0):
        self.wait_until(lambda: self.process.poll() is not None)
        assert self.process.returncode == code, self.out + self.err
        return self


class Loopback:
    """The programs of a deployment in ``out``, all on this machine. They are killed on exit."""

    def __init__(self, out):
        self.out = out
        self._programs = []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for program in self._programs:
            program.process.kill()
            program.process.wait()

    def start(self, folder, *options):
        command = [*VICINAL, "start", str(self.out / folder), *options]

        def launch(**streams):
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, **streams)

        self._programs.append(Program(launch, self.out.parent / f"{folder}-{len(self._programs)}"))
        return self._programs[-1]

    def start_recorder(self, *options):
        return self.start("recorder", "--json", *options).wait_for_text(RECORDER_IS_READY)

    def run(self, *options):
        """Start the recorder and all agents, and return the result as JSON data."""
        recorder = self.start_recorder(*options)
        folders = [*self.out.glob("agent-*"), *self.out.glob("host-*")]
        for agent in [self.start(folder.name, *options) for folder in folders]:
            agent.finish()
        assert "incomplete" not in recorder.finish().err
        return json.loads(recorder.out)


def read_retained_topics(folder):
    """Subscribe to everything with the login of an agent's folder. Return the topics, without the run, on
    which the broker then delivers retained messages.
    """
    start = json.loads((folder / "secrets" / "part.json").read_text())
    login = start["agents"][0]["access"]
    place = {**start["broker"], "ca": str(folder / start["broker"]["ca"])}
    delivered = set()

    async def subscribe():
        address = Address.at(place, login["user"], login["password"])
        client = make_transport("builtin", address, login["client_id"], lambda topic, _: delivered.add(topic))
        await client.open(WAIT)
        await client.subscribe(["#"], WAIT)
        await client.subscribe(["nothing"], WAIT)  # its acknowledgement follows the retained messages
        await client.close()

    asyncio.run(subscribe())
    return sorted({topic.partition("/")[2] for topic in delivered})
