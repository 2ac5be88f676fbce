"""Test series, kept secrets and the truth of a lab's record, mostly on loopback."""

# ruff: noqa: F811  (the fixtures are imported)

import datetime
import json
import shutil
import signal
import ssl
import time
from pathlib import Path

import numpy as np
import pytest

from tests.deploy.test_machines import (  # noqa: F401  (three of them are fixtures)
    MODULE,
    comparable,
    deploy,
    lab,
    list_files,
    out,
    scenario,
    starts_processes,
)
from vicinal import open_run, run
from vicinal._cli.entry_point import main
from vicinal._deploy.machines import machine_log
from vicinal._deploy.machines.folders import explain_refusal
from vicinal._deploy.machines.machine_log import MachineLog
from vicinal._deploy.machines.session import remove_torn_files
from vicinal._results.record.measurements.parquet import read_record
from vicinal._results.record.run_files.machines import summarise_machines
from vicinal._results.record.run_files.timeline import find_record_clock
from vicinal.broker.embedded import find_server
from vicinal.broker.tls import explain_tls_error
from vicinal.broker.transport import Address
from vicinal.interface._run_data.record import Record

RELEASED = Path(__file__).parents[1] / "released/fc5f69a4/machines"
PAIR = ("--set", 'topology.edges=[["a", "b"]]', "--set", "environment.values={ a = 1.0, b = 2.0 }")
MORE_AGENTS = """
import os
import resource
import time

STARTS = []


def seeded(config):
    STARTS.append(config.seed)
    if config.seed == 1 and config.agent == "a":
        raise ValueError("diverged")
    yield Say(0, record={"x": 1.0})
    return STARTS


def troubled(config):
    yield Say(0, record={"x": 1.0})
    if config.seed == 0 and config.agent == "a":
        import lab_solver  # noqa: F401

        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        os.abort()
    yield Say(0, record={"x": 1.0})
    return config.seed


def until_told(config):
    for k in range(10**6):
        is_told = config.agent == "b" and os.path.exists(config.rules["flag"])
        heard = yield Say(is_told, record={"k": float(k)})
        if is_told or any(heard.messages.values()):
            return k
        time.sleep(0.02)
"""


def use_function(scenario, name):
    scenario.with_name("more_lab_agents.py").write_text(MODULE + MORE_AGENTS)
    flag = json.dumps(str(scenario.with_name("flag")))
    return (
        *PAIR,
        "--set",
        f"mechanism.agent=more_lab_agents:{name}",
        "--set",
        f"mechanism.rules.flag={flag}",
    )


def read_settings(out, folder):
    return json.loads((out / folder / "secrets/part.json").read_text())


def port_of(out):
    return f"127.0.0.1:{read_settings(out, 'agent-a')['broker']['port']}"


def restore_released_folders(out):
    shutil.copytree(RELEASED, out)
    (out / "dot-gitignore").rename(out / ".gitignore")
    for folder in list(out.glob("*/no-secrets")):
        (folder / "secrets-index.txt").rename(folder / ".generated")
        folder.rename(folder.with_name("secrets"))
    return out / "recorder/runs/lab-d5018b-first"


# -- The folders --


def test_a_series_gives_each_folder_only_its_own_input_of_each_seed(deploy, out):
    assert "seeds 4-5" in deploy("--seeds", "4-5")
    files = list_files(out / "agent-a")
    starts = [json.loads(files[f"secrets/part.seed{seed}.json"]) for seed in (4, 5)]
    assert [start["agents"][0]["part"]["seed"] for start in starts] == [4, 5]
    assert starts[0]["agents"][0]["access"] == starts[1]["agents"][0]["access"]
    assert b"0.375" not in b"".join(files.values())


@pytest.mark.parametrize(
    ("options", "complaint"),
    [
        (["--seeds", "0-1", "--seed", "1"], "exclude each other"),
        (["--seeds", "0-1000"], "at most 1,000"),
        (["--seeds", "0-3", "--set", 'topology={ generator = "random-tree", agents = 6 }'], "random-tree"),
    ],
)
def test_a_series_that_cannot_work_is_refused(deploy, out, options, complaint):
    assert complaint in deploy("--set", "environment={}", *options, code=2)
    assert not out.exists()


def test_the_recorder_writes_and_an_agent_reads_only_that_agents_acknowledgements(deploy, out):
    deploy(*PAIR)
    users = (out / "broker/secrets/broker-acl").read_text().split("user ")[1:]
    rights = {name: lines for name, *lines in map(str.splitlines, users)}
    written = [line for name in ("recorder", "judge", "observer") for line in rights[name] if "write" in line]
    assert written == ["topic write +/a/recorded", "topic write +/b/recorded"]
    assert [line for line in rights["agent-a"] if "recorded" in line] == ["topic read +/a/recorded"]


def test_secrets_are_kept_only_on_request_and_for_the_same_broker(deploy, out):
    deploy("--keep-secrets")
    broker, before = list_files(out / "broker"), read_settings(out, "agent-a")
    assert "leave the broker running" in deploy("--keep-secrets", "--seeds", "0-1")
    after = read_settings(out, "agent-a")
    assert list_files(out / "broker") == broker
    assert after["agents"][0]["access"] == before["agents"][0]["access"]
    assert after["run"] != before["run"]

    files = list_files(out)
    star = 'topology.edges=[["a", "b"], ["a", "c"], ["a", "d"]]'
    assert "the graph" in deploy("--keep-secrets", "--set", star, code=2)
    assert "--at has changed" in deploy("--keep-secrets", at="lab.local", code=2)
    assert list_files(out) == files
    # A mechanism's messages are smaller than a function's.
    deploy("--set", 'mechanism={ name = "consensus" }', "--set", "environment.kind=consensus")
    files = list_files(out)
    assert "larger messages" in deploy("--keep-secrets", code=2)
    assert list_files(out) == files
    deploy()
    assert read_settings(out, "agent-a")["agents"][0]["access"] != before["agents"][0]["access"]


def test_certificates_are_valid_from_1970_and_a_wrong_date_is_not_blamed_on_copying(deploy, out):
    from cryptography import x509

    deploy()
    for name in ("agent-a/secrets/ca.pem", "broker/secrets/broker.pem"):
        certificate = x509.load_pem_x509_certificate((out / name).read_bytes())
        assert certificate.not_valid_before_utc == datetime.datetime.fromtimestamp(0, datetime.UTC)
    expired = ssl.SSLCertVerificationError()
    expired.verify_code, expired.verify_message = 10, "certificate has expired"
    assert "copy" not in explain_refusal(explain_tls_error(expired, Address("broker", 8883)))


def test_each_folder_is_listed_with_its_agents_name(deploy, scenario):
    scenario.with_name("sites.csv").write_text("source,target\n東京,大阪\n大阪,PI1\nPI1,pi1\n", "utf-8")
    printed = deploy("--set", 'topology={ file = "sites.csv" }', "--set", "environment={}")
    steps = [line for line in printed.splitlines() if "vicinal start agent-" in line]
    assert [sum(word in line for line in steps) for word in ("# 東京", "# 大阪", "only in case")] == [1, 1, 2]


def test_mosquitto_on_the_path_comes_first(tmp_path, monkeypatch):
    (tmp_path / "mosquitto").touch(0o700)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert find_server("mosquitto") == str(tmp_path / "mosquitto")


def test_the_folders_of_version_0_9_are_generated_again_with_their_run(deploy, out):
    directory = restore_released_folders(out)
    before, source = list_files(directory), directory / "resolved.json"
    assert "version 0.9" in deploy("--keep-secrets", source=source, code=2)
    deploy(source=source)
    assert main(["check", str(directory)]) == 0
    assert before.items() <= list_files(directory).items()


# -- The record --


def test_check_fails_for_code_that_was_edited_even_if_it_was_restored_later(out, tmp_path, capsys):
    directory = restore_released_folders(out)
    meta = json.loads((directory / "meta.json").read_text())
    file, warnings = out / "agent-pi1/secrets/rounds.py", []
    original = file.read_bytes()
    for content in (original + b"RATE = 5\n", original):
        file.write_bytes(content)
        log = MachineLog(tmp_path / "machine.json", file.parent, meta["code"], warnings.append)
    assert ["rounds.py was changed" in warning for warning in warnings] == [True, True]
    meta["machines"] = summarise_machines({"pi1": {"machine": log.describe()}}, meta["code"])
    (directory / "meta.json").write_text(json.dumps(meta))
    assert main(["check", str(directory), "--json"]) == 1
    assert "agent pi1 ran another rounds.py" in capsys.readouterr().out


def test_a_clock_that_is_set_during_a_run_is_not_steady(tmp_path, monkeypatch):
    log = MachineLog(tmp_path / "machine.json", tmp_path, {}, print)
    assert log.describe()["steady_clock"]
    monkeypatch.setattr(time, "time", lambda: 60.0)
    assert not log.describe()["steady_clock"]


def test_a_restart_leaves_the_clock_steady_unless_the_machine_has_rebooted(tmp_path, monkeypatch):
    def restart():
        return MachineLog(tmp_path / "machine.json", tmp_path, {}, print).describe()["steady_clock"]

    boot = tmp_path / "boot_id"
    boot.write_text("first")
    monkeypatch.setattr(machine_log, "_BOOT_ID_FILE", boot)
    assert [restart(), restart()] == [True, True]
    with monkeypatch.context() as patch:
        patch.setattr(time, "time", lambda: 60.0)
        assert [restart(), restart()] == [False, False]
    boot.write_text("second")
    assert [restart(), restart()] == [False, False]


@pytest.mark.parametrize("is_steady", [True, False])
def test_each_agents_seconds_count_on_its_own_clock_unless_one_has_jumped(tmp_path, is_steady):
    machines = {"a": {"steady_clock": True}, "b": {"steady_clock": is_steady}}
    (tmp_path / "meta.json").write_text(json.dumps({"machines": machines}))
    agent, rounds, times = np.array([0, 1, 0, 1]), np.array([0, 0, 1, 1]), np.array([5, 86405, 6, 86407.0])
    record = Record("r", ("a", "b"), ("x",), agent, 0 * agent, rounds, times, 0 * agent, times)
    clock = find_record_clock(tmp_path, "observed", None, record)
    assert (clock and clock.date_rows(record).tolist()) == ([0, 0, 1, 2] if is_steady else None)


def test_only_unreadable_files_that_were_never_acknowledged_are_removed(out):
    directory = restore_released_folders(out)
    (chunks := directory / "telemetry").mkdir()
    (chunks / "part-00000.parquet").touch()
    shutil.copy(directory / "telemetry.parquet", chunks / "part-00001.parquet")
    (chunks / "part-00002.parquet").write_bytes(bytes(4096))
    before = list_files(directory).keys()
    remove_torn_files(directory)
    assert list_files(directory).keys() == before  # the run is finished

    (directory / ".recording").mkdir()
    (directory / ".recording/rows.json").write_text('{"chunks": 1}')
    remove_torn_files(directory)
    assert before - list_files(directory).keys() == {"telemetry/part-00002.parquet"}
    (directory / "meta.json").write_bytes(bytes(100))
    remove_torn_files(directory)
    assert before - list_files(directory).keys() == {
        "telemetry/part-00002.parquet",
        "meta.json",
        "result.json",
    }


# -- Runs on loopback --

on_loopback = pytest.mark.extended("the core runs a function on loopback")


@on_loopback
@starts_processes
def test_an_owner_is_told_of_a_trace_which_the_recorder_then_has(lab, scenario, out):
    programs = lab(*use_function(scenario, "seeded"), "--seed", "0", "--trace")
    recorder = programs.start_recorder()
    for agent in [programs.start("agent-a"), programs.start("agent-b")]:
        assert "is traced" in agent.finish().err
    recorder.finish()
    rows = open_run(out / "recorder/runs").to_csv(of="messages").splitlines()
    assert rows[1:] == ["0,a,b,,0,0", "0,b,a,,0,0"]


@on_loopback
@starts_processes
def test_a_series_goes_on_after_a_failed_seed_and_an_agent_that_is_behind_catches_up(lab, scenario, out):
    programs = lab(*use_function(scenario, "seeded"), "--seeds", "0-2")
    recorder = programs.start_recorder()
    a, b = programs.start("agent-a"), programs.start("agent-b")
    assert "failed with seed 1" in a.wait_for_text("joins the run first-seed2").finish(1).err
    b.finish()
    first, failed, last = json.loads(recorder.finish(1).out)["runs"]
    assert [first["values"]["a"], last["values"]["a"]] == [[0], [2]]  # each run has fresh modules
    assert "diverged" in failed["failed"]

    runs = list_files(out / "recorder/runs")
    assert "3 runs, 1 failed" in programs.start("recorder").finish(1).out
    assert list_files(out / "recorder/runs") == runs
    assert main(["plot", str(out / "recorder/runs"), "--out", str(out / "series.svg")]) == 0
    assert "copy this folder again" in programs.start("agent-b").finish(2).err
    next(out.glob("agent-b/state/*-seed2/finished")).unlink()  # as after a power cut at the very end
    programs.start("agent-b").finish()


@on_loopback
@starts_processes
def test_a_missing_package_uses_up_no_seed_and_a_crash_only_its_own(lab, scenario, out):
    programs = lab(*use_function(scenario, "troubled"), "--seeds", "0-1")
    module = out / "agent-a/secrets/more_lab_agents.py"
    code = module.read_text()
    module.write_text(f"import lab_solver\n{code}")
    recorder, b = programs.start_recorder(), programs.start("agent-b")
    assert "No module named 'lab_solver'" in programs.start("agent-a").finish(2).err
    module.write_text(code)  # only the function imports the package now
    assert "No module named 'lab_solver'" in programs.start("agent-a").finish(2).err
    module.with_name("lab_solver.py").touch()
    assert "failed with seed 0" in programs.start("agent-a").finish(1).err
    assert "finished the run first-seed0" not in b.finish().err
    assert "without a result for seed 0" in b.err
    crashed, played = json.loads(recorder.finish(1).out)["runs"]
    assert "agent-a crashed with SIGABRT" in crashed["failed"]
    assert played["values"] == {"a": 1, "b": 1}
    assert json.loads(Path(played["run_dir"], "meta.json").read_text())["series_seeds"] == [0, 1]


@on_loopback
@starts_processes
def test_a_restarted_recorder_continues_and_a_restarted_agent_loses_no_row(lab, scenario, out):
    programs = lab(*use_function(scenario, "until_told"), "--set", "recovery.durable=round")
    recorder = programs.start_recorder()
    a, b = programs.start("agent-a"), programs.start("agent-b")
    recorder.wait_until(lambda: len(list(out.glob("recorder/runs/*/telemetry/part-*"))) >= 3)
    recorder.process.send_signal(signal.SIGINT)
    assert "only the recorder has stopped" in recorder.finish(130).err
    (chunks,) = out.glob("recorder/runs/*/telemetry")
    (chunks / f"part-{len(list(chunks.iterdir())):05d}.parquet").touch()  # as after a power cut
    recorder = programs.start_recorder()
    a.process.terminate()
    a.finish(1)
    a = programs.start("agent-a")
    scenario.with_name("flag").touch()
    for program in (a, b, recorder):
        program.finish()
    result = json.loads(recorder.out)
    (directory,) = (out / "recorder/runs").iterdir()
    assert result["seconds"] is None
    assert not any("incomplete" in notice for notice in result["notices"])
    assert not chunks.exists()
    _, values, _ = read_record(directory).series("k")
    assert values.T.tolist() == [list(range(1, result["values"]["a"] + 1))] * 2


@on_loopback
@starts_processes
def test_an_agent_that_was_stopped_before_the_run_and_started_again_leaves_the_times_known(lab, out):
    programs = lab(*PAIR, "--set", "recovery.durable=round")
    (state := out / "agent-b/state" / f"{read_settings(out, 'agent-b')['run']}-first").mkdir(parents=True)
    (state / "starts").write_text("1")  # as after an attempt that did not reach the broker
    recorder = programs.start_recorder()
    a = programs.start("agent-a")
    recorder.wait_until(lambda: any(out.glob("recorder/runs/*/.recording/starts.json")))
    for program in (programs.start("agent-b"), a, recorder):
        program.finish()
    assert json.loads(recorder.out)["seconds"] > 0


@on_loopback
@starts_processes
def test_agents_that_begin_anew_do_not_continue_an_unfinished_directory(lab, scenario, out):
    programs = lab(*use_function(scenario, "until_told"), "--hosts", "1")
    recorder, host = programs.start_recorder(), programs.start("host-0")
    recorder.wait_until(lambda: len(list(out.glob("recorder/runs/*/.recording/*.json"))) == 2)
    for program in (recorder, host):
        program.process.kill()
        program.process.wait()
    shutil.rmtree(out / "host-0/state")
    scenario.with_name("flag").touch()
    recorder = programs.start_recorder()
    programs.start("host-0").finish()
    directory = json.loads(recorder.finish().out)["run_dir"]
    assert directory.endswith("-first.2")
    assert read_record(directory).value.tolist() == [0.0, 0.0]


@on_loopback
@starts_processes
def test_finished_agents_wait_for_a_late_recorder_which_names_their_edited_code(lab, out):
    programs = lab("--hosts", "1")
    (out / "host-0/secrets/lab_agents.py").write_text(MODULE.replace("/ 7", "/ 5"))
    host = programs.start("host-0").wait_for_text("waits for the recorder")
    recorder = programs.start("recorder").finish()
    assert "lab_agents.py was changed" in host.finish().err
    assert "wall time" not in recorder.out
    (directory,) = (out / "recorder/runs").iterdir()
    (notice,) = json.loads((directory / "result.json").read_text())["notices"]
    assert "ran another lab_agents.py" in notice
    assert len(read_record(directory)) == 4 * 19  # the first two measurements both belong to round 0
    assert json.loads((directory / "meta.json").read_text())["machines"]["d"]["numpy"] == np.__version__
    assert main(["check", str(directory)]) == 1


@on_loopback
@starts_processes
def test_the_broker_stays_up_with_kept_secrets_and_outdated_folders_are_refused(lab, deploy, scenario, out):
    programs = lab(*PAIR)
    for folder in ("agent-a", "recorder"):
        shutil.copytree(out / folder, out / f"old-{folder}")
    deploy(*PAIR, "--keep-secrets", "--seed", "3", at=port_of(out))
    local = run(scenario, overrides=PAIR[1::2], seed=3, lockstep=True, out=out / "local")
    assert comparable(programs.run()) == comparable(local.as_dict())
    for old in [programs.start("old-agent-a"), programs.start("old-recorder")]:
        assert "older than that of another machine" in old.finish(2).err


@on_loopback
@starts_processes
def test_the_later_of_two_copies_of_a_folder_leaves_and_the_run_finishes(lab, scenario, out):
    programs = lab(*use_function(scenario, "until_told"), "--set", "recovery.durable=round")
    shutil.copytree(out / "agent-a", out / "clone")
    recorder = programs.start_recorder()
    a, b = programs.start("agent-a"), programs.start("agent-b")
    recorder.wait_until(lambda: any(out.glob("recorder/runs/*/telemetry/part-*")))
    assert "already runs" in programs.start("clone").finish(2).err
    scenario.with_name("flag").touch()
    for program in (a, b, recorder):
        program.finish()
