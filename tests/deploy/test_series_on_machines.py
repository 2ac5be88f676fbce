"""Play a series of twenty seeds on network namespaces with a bridge, with power cuts and wrong clocks."""

import json
import os
import shutil
import subprocess
import time
from functools import partial
from pathlib import Path

import numpy as np
import pytest

from benchmarks.machines import BIN, Machines, address, missing
from tests.deploy.lab import RECORDER_IS_READY, Program
from vicinal import run
from vicinal._cli.entry_point import main
from vicinal._results.record.measurements.parquet import read_record

pytestmark = [pytest.mark.machines, pytest.mark.broker, pytest.mark.processes, pytest.mark.mosquitto]

FOLDERS = ("broker", "recorder", "agent-pi1", "agent-pi2", "agent-pi3")  # in the order of their machines
SEEDS = range(20)
ROUNDS = 200
DAY = 86_400
POWER_CUTS = {3: "agent-pi1", 8: "recorder", 13: "broker"}  # by seed
MODULE = f"""\
import os
import random
import select

from vicinal.mechanisms import Say


def average(config):
    x = config.private + random.Random(f"{{config.seed}}/{{config.agent}}").random()
    for _ in range({ROUNDS}):
        heard = yield Say(x, record={{"estimate": x}})
        x += sum(y - x for y in heard.messages.values()) / 10
        if "IN_THE_LAB" in os.environ and config.seed in {list(POWER_CUTS)}:
            select.select([], [], [], 0.03)  # time for the power cut; faketime breaks time.sleep
    return x
"""
SCENARIO = """\
topology.edges = [["pi1", "pi2"], ["pi2", "pi3"]]
environment.values = { pi1 = 18.0, pi2 = 21.0, pi3 = 27.0 }
recovery.durable = "round"
record.plot = false
mechanism = { agent = "noisy_sensors:average" }
"""
# A killed faketime leaves its files in /dev/shm. `ip netns exec` gives each command its own mounts.
WITH_OWN_MEMORY = 'mount -t tmpfs none /dev/shm && exec "$@"'
READ_TOPICS = (
    "import pathlib, sys; from tests.deploy.lab import read_retained_topics; "
    "print(*read_retained_topics(pathlib.Path(sys.argv[1])))"
)


def ip(*words):
    subprocess.run(["ip", *words], check=True, capture_output=True)


class BridgedMachines(Machines):
    """Machines on a bridge, which lies in a further namespace. A power cut closes no connection."""

    def __init__(self, count):
        super().__init__(count + 1)
        self._switch = self._names[-1]

    def __enter__(self):
        try:
            ip("netns", "add", self._switch)
            ip("-n", self._switch, "link", "add", "switch", "up", "type", "bridge")
            for k in range(len(self._names) - 1):
                self.boot(k)
        except BaseException:
            self.__exit__()
            raise
        return self

    def boot(self, k):
        name = self._names[k]
        ip("netns", "add", name)
        peer = ("peer", "name", "cable", "address", f"02:00:00:00:00:{k + 1:02x}", "netns", name)
        ip("-n", self._switch, "link", "add", f"port{k}", "type", "veth", *peer)
        ip("-n", self._switch, "link", "set", f"port{k}", "master", "switch", "up")
        ip("-n", name, "address", "add", f"{address(k)}/24", "dev", "cable")
        for device in ("lo", "cable"):
            ip("-n", name, "link", "set", device, "up")

    def cut_power(self, k):
        ip("-n", self._switch, "link", "del", f"port{k}")
        self.kill(k)
        ip("netns", "del", self._names[k])


class Lab:
    """The running folders in ``out``. ``clocks`` has the seconds by which a folder's machine is ahead."""

    def __init__(self, machines, out, clocks):
        self.programs = {}
        self.clocks = clocks
        self._machines = machines
        self._out = out
        self._count = 0

    def type(self, folder, *command):
        if folder in self.clocks:
            faked = ("faketime", "-m", "--exclude-monotonic", "-f", f"{self.clocks[folder]:+d}")
            command = ("sh", "-c", WITH_OWN_MEMORY, "sh", *faked, *command)
        environment = os.environ | {"IN_THE_LAB": "", "FAKETIME_FORCE_MONOTONIC_FIX": "0"}
        checkout = Path(__file__).parents[2]
        launch = partial(self._machines.start, FOLDERS.index(folder), *command, env=environment, cwd=checkout)
        self._count += 1
        return Program(launch, self._out.parent / f"{folder}-{self._count}")

    def start(self, folder):
        self.programs[folder] = self.type(folder, str(BIN / "vicinal"), "start", str(self._out / folder))
        return self.programs[folder]


@pytest.mark.timeout(1800)
def test_twenty_seeds_give_twenty_whole_records_with_the_local_bits(mosquitto, tmp_path, capsys, monkeypatch):
    if reason := missing() or ("" if shutil.which("faketime") else "no faketime on PATH"):
        pytest.skip(reason)
    monkeypatch.setattr("benchmarks.machines._AT_MOST", "1800")
    monkeypatch.setattr("tests.deploy.lab.WAIT", 180.0)  # a wait may span a whole run
    scenario, out = tmp_path / "lab.toml", tmp_path / "lab"
    scenario.write_text(SCENARIO)
    (tmp_path / "noisy_sensors.py").write_text(MODULE)
    options = ["--out", str(out), "--at", address(0), "--seeds", "0-19"]
    assert main(["deploy", "machines", str(scenario), *options]) == 0
    runs = out / "recorder/runs"

    with BridgedMachines(len(FOLDERS)) as machines:
        lab = Lab(machines, out, {"agent-pi1": DAY - int(time.time()), "agent-pi3": DAY})
        lab.start("broker")
        lab.start("recorder").wait_for_text(RECORDER_IS_READY)
        for folder in FOLDERS[2:]:
            lab.start(folder)
        for seed in SEEDS:
            lab.programs["agent-pi2"].wait_for_text(f"joins the run first-seed{seed}\n")
            if folder := POWER_CUTS.get(seed):
                chunks = f"*-seed{seed}/telemetry/part-*"
                lab.programs["recorder"].wait_until(lambda chunks=chunks: any(runs.glob(chunks)))
                machines.cut_power(FOLDERS.index(folder))
                assert not any(runs.glob(f"*-seed{seed}/result.json"))
                if folder == "recorder":  # it stays down until the agents have finished the run without it
                    (directory,) = runs.glob(f"*-seed{seed}")
                    lab.programs["agent-pi2"].wait_for_text(f"the recorder of the run {directory.name}")
                if folder == "agent-pi1":  # its clock begins again
                    lab.clocks[folder] = 60 - int(time.time())
                machines.boot(FOLDERS.index(folder))
                lab.start(folder)
        for folder in FOLDERS[1:]:
            lab.programs[folder].finish()
        assert "20 runs, 0 failed" in lab.programs["recorder"].out
        # The broker has retained the statuses, results and acknowledgements of all three agents.
        reading = lab.type("agent-pi1", str(BIN / "python"), "-c", READ_TOPICS, str(out / "agent-pi1"))
        assert reading.finish().out.split() == ["pi1/recorded", "pi1/status", "pi2/status"]

    assert len(list(runs.iterdir())) == len(SEEDS)
    outcomes = set()
    for seed in SEEDS:
        (directory,) = runs.glob(f"*-seed{seed}")
        result = json.loads((directory / "result.json").read_text())
        local = run(scenario, seed=seed, lockstep=True, out=tmp_path / f"local-{seed}")
        assert result["values"] == local.as_dict()["values"]
        outcomes.add(result["values"]["pi1"])
        record, expected = read_record(directory), read_record(local.run_dir)
        assert len(record) == len(expected) >= 3 * (ROUNDS - 1)
        for column in ("agent", "epoch", "round", "name", "value"):
            assert np.array_equal(getattr(record, column), getattr(expected, column)), (seed, column)
        assert result["notices"] == local.notices
        assert (result["seconds"] is None) == (POWER_CUTS.get(seed) == "recorder")
        assert record.time.min() < 2 * DAY < time.time() + DAY / 2 < record.time.max()
        assert main(["check", str(directory)]) == 0
    assert len(outcomes) == len(SEEDS)
    capsys.readouterr()
    assert main(["plot", str(runs), "--out", str(tmp_path / "series.png")]) == 0
    assert "20 finished runs" in capsys.readouterr().err
