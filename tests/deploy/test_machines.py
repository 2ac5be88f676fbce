"""Test the folders of ``vicinal deploy machines``, and run them on loopback."""

import json
import shutil
import subprocess
import sys
import time

import pytest

from tests.deploy.lab import Loopback, read_retained_topics
from tests.ports import choose_free_port
from tests.runner.launch.written import assert_whole, write_scenario
from vicinal import run
from vicinal._cli.entry_point import main
from vicinal._deploy.machines.broker_site import parse_host_and_port
from vicinal._deploy.machines.folders import occupy_folder
from vicinal._deploy.machines.own_result import describe_own_result
from vicinal.broker.embedded import find_server

MODULE = """\
import asyncio

from vicinal._deploy.machines.own_result import describe_own_result
from vicinal.mechanisms import Say


def average(config):
    x = config.private
    for _ in range(20):
        heard = yield Say(x, record={"estimate": x})
        x += sum(y - x for y in heard.messages.values()) / 7
    return x


def shard(config):
    yield Say(None)
    return hash("alice.txt")


async def greet(node):
    node.broadcast(node.id)
    return sorted([(await node.receive()).body for _ in node.neighbours])
"""
SCENARIO = """\
topology.edges = [["a", "b"], ["b", "c"], ["c", "d"]]
environment.values = { a = 0.125, b = 0.375, c = 9.625, d = 4.875 }
record.plot = false
mechanism = { agent = "lab_agents:average" }
"""
SAME = ("values", "allocation", "prices", "taxes", "rounds", "messages")


def comparable(result):
    return {key: result[key] for key in SAME if key in result}


def list_files(folder):
    return {
        path.relative_to(folder).as_posix(): path.read_bytes() for path in folder.rglob("*") if path.is_file()
    }


@pytest.fixture
def scenario(tmp_path):
    (tmp_path / "lab_agents.py").write_text(MODULE)
    (tmp_path / "lab.toml").write_text(SCENARIO)
    return tmp_path / "lab.toml"


@pytest.fixture
def out(tmp_path):
    return tmp_path / "out dir"


@pytest.fixture
def deploy(scenario, out, capsys):
    """Return a function that generates the folders, and returns what the command has printed."""

    def call(*options, at="127.0.0.1", source=scenario, code=0):
        where = ["--at", at] if at is not None else []
        returned = main(["deploy", "machines", str(source), "--out", str(out), *where, *options])
        printed = capsys.readouterr()
        assert returned == code, printed.err
        return printed.out + printed.err

    return call


@pytest.fixture
def lab(mosquitto, deploy, out):
    """Return a function that generates the folders and starts their broker."""
    with Loopback(out) as programs:

        def start(*options, **keywords):
            deploy(*options, at=f"127.0.0.1:{choose_free_port()}", **keywords)
            programs.start("broker").wait_for_text(" running")
            return programs

        yield start


# -- The folders --


def test_a_folder_holds_only_its_own_input_and_login(deploy, out):
    printed = deploy(at="lab.local")
    folders = ["agent-a", "agent-b", "agent-c", "agent-d", "broker", "recorder"]
    assert sorted(path.name for path in out.iterdir()) == [".gitignore", *folders]
    assert all(f"vicinal start {folder}" in printed for folder in folders)
    files = list_files(out / "agent-a")
    assert sorted(files) == [
        f"secrets/{name}" for name in (".generated", ".gitignore", "ca.pem", "lab_agents.py", "part.json")
    ]
    content = b"".join(files.values()).decode()
    other = json.loads((out / "agent-b/secrets/part.json").read_text())["agents"][0]
    assert "0.125" in content
    for foreign in ("0.375", "9.625", other["access"]["password"], "PRIVATE KEY", str(out.parent)):
        assert foreign not in content
    assert [path for path in out.glob("*/secrets/**/*") if path.stat().st_mode & 0o077] == []


def test_generating_again_keeps_runs_and_drops_the_secrets_of_former_folders(deploy, out):
    deploy()
    kept = [out / "recorder/runs/r/result.json", out / "agent-a/notes.txt"]
    for file in kept:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text("mine")
    deploy("--hosts", "2", at="mqtt://lab.local")
    assert sorted(path.name for path in out.iterdir()) == [
        ".gitignore",
        "agent-a",
        "host-0",
        "host-1",
        "recorder",
    ]
    assert list(list_files(out / "agent-a")) == ["notes.txt"]
    assert [file.read_text() for file in kept] == ["mine", "mine"]


@pytest.mark.parametrize("name", ["broker/mosquitto.conf", "recorder/secrets/recorder.json", "agent-d"])
def test_a_file_of_the_user_is_not_replaced_and_nothing_is_written(deploy, out, name):
    (out / name).parent.mkdir(parents=True)
    (out / name).write_text("mine")
    assert "was not written by vicinal deploy" in deploy(code=2)
    assert list_files(out) == {name: b"mine"}


def test_the_url_of_the_scenario_is_used_as_it_is(deploy, out):
    printed = deploy("--set", 'broker.url="mqtt://ann:s%23cret@lab.local:1884"', at=None)
    assert "graph is not enforced" in printed
    assert "cret" not in printed
    assert not (out / "broker").exists()
    logins = [json.loads(file.read_text())["agents"][0]["access"] for file in out.glob("*/secrets/part.json")]
    assert {(login["user"], login["password"]) for login in logins} == {("ann", "s#cret")}
    assert len({login["client_id"] for login in logins}) == 4


@pytest.mark.parametrize(
    "command", [["compose"], ["deploy", "kubernetes"], ["deploy", "machines", "--at", "pi"]]
)
def test_a_deployment_with_its_own_broker_says_that_it_does_not_use_the_url(command, scenario, out, capsys):
    assert main([*command, str(scenario), "--out", str(out), "--set", 'broker.url="mqtt://lab.local"']) == 0
    assert "broker.url is not used" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("at", "host", "port"),
    [
        ("Lab.local", "lab.local", 8883),
        ("10.0.0.7:9000", "10.0.0.7", 9000),
        ("fd00::7", "fd00::7", 8883),
        ("[fd00::7]:9000", "fd00::7", 9000),
    ],
)
def test_an_address_may_have_a_port(at, host, port):
    address = parse_host_and_port(at)
    assert (address.host, address.port, address.tls) == (host, port, True)


@pytest.mark.parametrize(("at", "listener"), [("127.0.0.1", "8883 127.0.0.1"), ("lab.local:9000", "9000")])
def test_the_broker_is_open_to_other_machines_only_if_they_need_it(deploy, out, at, listener):
    deploy(at=at)
    assert f"listener {listener}" in map(str.strip, (out / "broker/mosquitto.conf").read_text().splitlines())


@pytest.mark.parametrize(
    ("at", "options", "complaint"),
    [
        (None, [], "--at is missing"),
        *((at, [], "expected the host name") for at in ("", "0.0.0.0", "10.0.0.256", "pi:0", "pi:x", "a\nb")),
        ("ann:secret@pi", [], "a login needs a URL"),
        ("http://pi", [], "expected mqtt://"),
        ("mqtts://pi", ["--set", 'broker.ca="none.pem"'], "none.pem"),
        ("pi", ["--hosts", "5"], "expected 1 to 4"),
        ("pi", ["--nats"], "--nats is an option of"),
        ("pi", ["--set", "faults.loss=0.1"], "cannot inject faults"),
        ("pi", ["--set", "recovery.on_down=continue"], "a machine that starts late"),
    ],
)
def test_what_cannot_work_is_refused_before_anything_is_written(deploy, out, at, options, complaint):
    printed = deploy(*options, at=at, code=2)
    assert complaint in printed
    assert "secret@" not in printed
    assert not out.exists()


@pytest.mark.parametrize(
    ("result", "text"),
    [
        ({"value": [170.5000001], "rounds": 9, "satisfied": True}, "value 170.5"),
        (
            {"allocation": [1.5, 2.0], "tax": -0.25, "satisfied": False},
            "allocation [1.5, 2], tax -0.25 (not converged)",
        ),
        ({"value": None, "returned": False, "state": {"leader": "a"}}, "state {'leader': 'a'}"),
        ({"agents": 3, "level": list(range(2000))}, "level [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, ... 2,000 in all]"),
    ],
)
def test_a_machine_words_the_answer_in_its_result(result, text):
    assert describe_own_result(result) == text


def test_start_names_what_is_wrong_with_a_folder(deploy, out, capsys):
    def refusal(folder, *options):
        assert main(["start", str(folder), *options]) == 2
        return capsys.readouterr().err

    deploy()
    assert "start one, such as" in refusal(out)
    assert "does not exist" in refusal(out / "agent-e")
    assert "expected 1 to 32 letters" in refusal(out / "agent-a", "--run", "a/b")
    with occupy_folder(out / "recorder"):
        assert "already running" in refusal(out / "recorder")
    file = out / "recorder/secrets/recorder.json"
    file.write_text(json.dumps({**json.loads(file.read_text()), "build": "other"}))
    assert "install the same vicinal on all machines" in refusal(out / "recorder")


@pytest.mark.extended("starts a process")
@pytest.mark.processes
def test_the_agents_module_prints_its_usage_without_arguments():
    ended = subprocess.run([sys.executable, "-P", "-m", "vicinal.node"], capture_output=True, text=True)
    assert ended.returncode == 2
    assert ended.stderr.startswith("usage: python -m vicinal.node")


# -- Runs on loopback --


def starts_processes(test):
    for mark in (pytest.mark.broker, pytest.mark.processes, pytest.mark.mosquitto):
        test = mark(test)
    return test


@starts_processes
def test_the_folders_give_the_local_bits_and_a_login_reads_only_its_neighbours(lab, scenario, out):
    result = lab("--hosts", "2").run()
    assert comparable(result) == comparable(run(scenario, lockstep=True, out=out / "local").as_dict())
    # The broker has retained a status and a result of every agent.
    host = next(
        folder for folder in out.glob("host-*") if "0.125" in (folder / "secrets/part.json").read_text()
    )
    assert read_retained_topics(host) == ["a/status", "b/status"]


@pytest.mark.extended("the core runs a function on loopback")
@starts_processes
def test_all_folders_hash_strings_alike(lab, scenario, monkeypatch):
    monkeypatch.delenv("PYTHONHASHSEED", raising=False)
    scenario.write_text(SCENARIO.replace("average", "shard"))
    assert len(set(lab("--hosts", "2").run()["values"].values())) == 1


@pytest.mark.extended("the core runs a function on loopback")
@starts_processes
def test_a_finished_name_is_refused_and_a_new_one_starts_afresh(lab, out):
    programs = lab("--hosts", "2")
    first = programs.run()
    for folder in ("recorder", "host-0"):
        assert "name a new run with --run" in programs.start(folder).finish(2).err
    second = programs.run("--run", "second")
    assert comparable(second) == comparable(first)
    assert second["run_dir"].endswith("-second")
    assert main(["check", second["run_dir"]]) == 0


@pytest.mark.extended("the core runs a function on loopback")
@starts_processes
def test_a_durable_agent_says_that_it_had_finished_the_run_earlier(lab):
    programs = lab("--hosts", "1", "--set", "recovery.durable=round")
    result = programs.run()
    again = programs.start("host-0").finish()
    assert "has only sent its result again; name a new run with --run" in again.out + again.err
    for agent, value in result["values"].items():
        assert f"agent {agent}: value {value:.6g}\n" in again.out


@pytest.mark.extended("the core runs a function on loopback")
@starts_processes
@pytest.mark.parametrize("connections", ["agent", "host"])
def test_a_mechanism_gives_the_local_bits(lab, out, connections):
    overrides = ["topology.agents=4", "record.plot=false", f"broker.connections={connections}"]
    options = [word for override in overrides for word in ("--set", override)]
    result = lab("--hosts", "2", *options, source="star-9").run()
    local = run("star-9", overrides=overrides, virtual=True, out=out / "local")
    assert comparable(result) == comparable(local.as_dict())


@pytest.mark.extended("waits for the notice about a missing neighbour")
@starts_processes
def test_async_agents_wait_for_one_that_is_far_away_and_late(lab):
    mechanism = 'mechanism={ agent = "lab_agents:greet", duration = 5 }'
    programs = lab("--set", mechanism)
    recorder = programs.start_recorder()
    early = [programs.start(f"agent-{agent}") for agent in "abc"]
    early[0].wait_for_text("waiting for neighbour b")  # which takes twice the duration
    early[2].wait_for_text("waiting for neighbour d")
    last_start = time.monotonic()
    for agent in [*early, programs.start("agent-d")]:
        agent.finish()
    result = json.loads(recorder.finish().out)
    assert result["values"] == {"a": ["b"], "b": ["a", "c"], "c": ["b", "d"], "d": ["c"]}
    assert 0 < result["seconds"] < time.monotonic() - last_start


@pytest.mark.extended("waits for measurements that never arrive")
@starts_processes
def test_a_recorder_that_starts_last_has_the_results_and_says_what_it_missed(lab):
    programs = lab("--hosts", "1")
    programs.start("host-0").finish()
    recorder = programs.start("recorder", "--json").finish()
    assert len(json.loads(recorder.out)["values"]) == 4
    assert "their results but not their measurements" in recorder.err
    assert "start the agents" not in recorder.err


@pytest.mark.extended("the core runs a function on loopback")
@starts_processes
def test_a_folder_of_an_earlier_generation_is_told_to_be_copied_again(lab, deploy, out):
    port = json.loads((lab().out / "recorder/secrets/recorder.json").read_text())["broker"]["port"]
    deploy(at=f"127.0.0.1:{port}")
    with Loopback(out) as programs:
        for folder in ("agent-a", "recorder"):
            assert "copy all folders, and restart the broker" in programs.start(folder).finish(2).err


@pytest.mark.extended("the core runs a function on loopback")
@starts_processes
def test_an_existing_broker_with_tls_serves_folders_that_were_moved(
    mosquitto, deploy, scenario, out, tmp_path
):
    deploy()  # only for a certificate
    keys = shutil.copytree(out / "broker/secrets", tmp_path / "keys")
    shutil.copy(out / "recorder/secrets/ca.pem", tmp_path / "authority.pem")
    port = choose_free_port()
    (keys / "conf").write_text(
        f"listener {port} 127.0.0.1\nallow_anonymous true\nuser root\n"
        "certfile broker.pem\nkeyfile broker-key.pem\n"
    )
    deploy("--hosts", "2", "--set", 'broker.ca="authority.pem"', at=f"mqtts://127.0.0.1:{port}")
    (tmp_path / "authority.pem").unlink()
    with (
        subprocess.Popen(
            [find_server("mosquitto"), "-c", "conf"], cwd=keys, stderr=subprocess.DEVNULL
        ) as broker,
        Loopback(out.rename(tmp_path / "moved")) as programs,
    ):
        try:
            result = programs.run()
        finally:
            broker.terminate()
    assert comparable(result) == comparable(run(scenario, lockstep=True, out=tmp_path / "local").as_dict())


@pytest.mark.extended("the core keeps the files of local processes")
@starts_processes
def test_agents_that_fail_or_are_stopped_leave_whole_files(lab, tmp_path, monkeypatch):
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    programs = lab("--set=mechanism.rules.how=raise", source=write_scenario(tmp_path))
    waiting = programs.start("agent-a")
    programs.start("agent-b").finish(1)
    assert waiting.out == "a wrote one\na wrote two\n"
    waiting.process.terminate()
    waiting.finish(1)
    assert_whole(tmp_path)
