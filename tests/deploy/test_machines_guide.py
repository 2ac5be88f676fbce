"""Follow the guide "Run on several machines" on network namespaces, each with a private file system."""

import json
import shlex
import shutil
import subprocess
import tempfile
from functools import partial
from pathlib import Path

import pytest

from benchmarks.machines import BIN, Machines, address, missing
from tests.deploy.lab import RECORDER_IS_READY, Program
from tests.docs.blocks import DOCS, blocks
from vicinal import run

pytestmark = [pytest.mark.machines, pytest.mark.broker, pytest.mark.processes, pytest.mark.mosquitto]

FOLDERS = ("broker", "recorder", "agent-pi1", "agent-pi2", "agent-pi3")  # in the order of their machines
AGENTS = FOLDERS[2:]
# A message crosses the network twice, so the guide's 300 rounds take at least 12 s: time enough for faults.
DELAY = 0.02
# Cover the folder of all machines' disks with this machine's own, and run a command there. `ip netns exec`
# gives each command its own mounts.
ON_OWN_DISK = 'mount --bind "$1" "$2" && cd "$2" && shift 2 && exec "$@"'


class Lab:
    """The machines, each with a disk that holds one folder."""

    def __init__(self, machines, disks, logs):
        self.machines = machines
        self._disks = disks
        self._logs = logs
        self._count = 0

    def disk(self, folder):
        return self._disks / f"machine-{FOLDERS.index(folder)}"

    def type(self, folder, command):
        """Run a command of the guide on the machine that has this folder."""
        name, *arguments = shlex.split(command)
        words = ["sh", "-c", ON_OWN_DISK, "sh", str(self.disk(folder)), str(self._disks), str(BIN / name)]
        self._count += 1
        launch = partial(self.machines.start, FOLDERS.index(folder), *words, *arguments)
        return Program(launch, self._logs / f"{folder}-{self._count}")

    def cut_power(self, folder):
        self.machines.kill(FOLDERS.index(folder))

    def result(self, name):
        (file,) = self.disk("recorder").glob(f"recorder/runs/*-{name}/result.json")
        return json.loads(file.read_text())


def commands_by_folder(block):
    return {command.split()[2]: command for command in block.commands()}


@pytest.mark.timeout(400)
def test_the_guide_works_despite_a_late_start_a_killed_agent_and_a_restart_of_the_broker(mosquitto, tmp_path):
    if reason := missing():
        pytest.skip(reason)
    module, scenario, deploy, start, inspect, again = blocks(DOCS / "operation" / "machines.md")[:6]
    first, second = commands_by_folder(start), commands_by_folder(again)
    with tempfile.TemporaryDirectory() as root, Machines(len(FOLDERS), DELAY) as machines:
        lab = Lab(machines, Path(root), tmp_path)
        desk = Path(root) / "desk"
        desk.mkdir()
        for block in (module, scenario):
            (desk / block.file).write_text(block.text)
        expected = run(desk / scenario.file, out=tmp_path / "local", plot=False).as_dict()
        (command,) = deploy.commands()
        assert command.endswith(f"--at {address(0)}")
        subprocess.run([BIN / "vicinal", *shlex.split(command)[1:]], cwd=desk, check=True)
        for folder in FOLDERS:
            shutil.copytree(desk / "lab" / folder, lab.disk(folder) / folder)
        shutil.rmtree(desk)
        assert (
            lab.type("agent-pi1", "python -c 'import os; print(os.listdir())'").finish().out
            == "['agent-pi1']\n"
        )

        early = lab.type("agent-pi1", first["agent-pi1"])
        early.wait_for_text(f"waiting for the broker at mqtts://{address(0)}:8883")
        lab.type("broker", first["broker"])
        recorder = lab.type("recorder", first["recorder"]).wait_for_text(RECORDER_IS_READY)
        page, check, plot = inspect.commands()
        lab.type("recorder", page).wait_for_text("http://127.0.0.1:8230")
        middle = lab.type("agent-pi2", first["agent-pi2"]).wait_for_text("waiting for neighbour pi3")
        recorder.wait_for_text("waits for agent pi3")

        lab.type("agent-pi3", first["agent-pi3"])
        recorder.wait_for_text("running: ")
        lab.cut_power("agent-pi3")
        recorder.wait_for_text("suspected down: pi3")
        last = lab.type("agent-pi3", first["agent-pi3"]).wait_for_text("rejoins")
        recorder.wait_for_text("responding again: pi3")
        assert middle.process.poll() is None
        lab.cut_power("broker")
        broker = lab.type("broker", first["broker"])
        for program in (early, middle, last, recorder):
            program.finish()
        assert "as agent-pi2" in broker.err  # the run went on at the new broker
        assert "as observer" in broker.err  # and so did the live page
        assert "passed" in recorder.out
        assert "incomplete" not in recorder.err
        assert lab.result("first")["values"] == expected["values"]
        for command in (check, plot):
            lab.type("recorder", command).finish()

        recorder = lab.type("recorder", second["recorder"]).wait_for_text(RECORDER_IS_READY)
        for agent in [lab.type(folder, second[folder]) for folder in reversed(AGENTS)]:
            assert "rejoins" not in agent.finish().err
        recorder.finish()
        same = ("values", "rounds", "messages")
        assert {key: lab.result("second")[key] for key in same} == {key: expected[key] for key in same}
