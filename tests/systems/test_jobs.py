"""Test the jobs that must work on every system, with the installed package and real processes."""

import json
import os
import re
import shutil
import signal
import socket
import sys
import sysconfig
import urllib.request
from pathlib import Path

import pytest

on_windows = pytest.mark.skipif(sys.platform != "win32", reason="concerns only Windows")
SMALL = ("star-9", "--set=topology.agents=3")
# With these parameters, a run takes hours.
ENDLESS = (
    "--set=mechanism.parameters=proof",
    "--set=environment.eta=1000.0",
    "--set=stopping.tolerance=1e-9",
)
OWN_SCENARIO = """
topology = { edges = [["a", "b"]] }
environment.values = { a = { x = 0.1 }, b = { x = 0.7 } }
mechanism = { agent = "users_code:average" }
"""


def outcome(result):
    return result["allocation"], result["taxes"]


@pytest.fixture(scope="module")
def demo(demo_user):
    """The result of the README's first command, whose run directory is ``demo``."""
    program = demo_user.run("vicinal", "run", "transformer-8", "--out", "demo")
    assert "bakery" in program.out
    assert "warning" not in program.err
    assert (demo_user.folder / "demo" / "convergence.png").stat().st_size
    return json.loads((demo_user.folder / "demo" / "result.json").read_bytes())


@pytest.fixture(scope="module")
def small_outcome(demo_user):
    return outcome(demo_user.result_of(*SMALL, "--lockstep"))


def test_demo_in_processes_equals_lockstep(demo, demo_user):
    assert (demo["mode"], len(demo["allocation"])) == ("processes", 8)
    assert outcome(demo) == outcome(demo_user.result_of("transformer-8", "--lockstep"))


@pytest.mark.skipif("LINUX_RESULT" not in os.environ, reason="`make test-windows` provides Linux's result")
def test_demo_has_the_allocation_and_payments_of_linux(demo):
    assert outcome(demo) == outcome(json.loads(Path(os.environ["LINUX_RESULT"]).read_bytes()))


@pytest.mark.usefixtures("demo")
def test_check_replays_the_demo_and_probes_the_broker(demo_user):
    assert re.search(r"\n[1-9]\d* checks pass", demo_user.run("vicinal", "check", "demo", "--probe").out)


def test_loss_a_crash_and_a_killed_broker_do_not_change_the_outcome(user, small_outcome):
    events = '[{kind="crash", at=0, agents=["a01"], down=0.1}, {kind="broker-kill", at=0.05, down=0.1}]'
    faults = ("--set=faults.loss=0.05", f"--set=faults.event={events}")
    recovery = ("--set=recovery.restart=true", "--set=recovery.durable=round")
    result = user.result_of(*SMALL, *faults, *recovery)
    assert outcome(result) == small_outcome
    assert result["restarts"] == 1
    assert result["retransmissions"] > 0
    assert "the broker ended and is restarting" in user.programs[-1].err


def test_protocol_function_gives_the_bits_of_lockstep(user):
    (user.folder / "mine.toml").write_text(OWN_SCENARIO)
    results = user.result_of("mine.toml")["values"]
    assert results == pytest.approx({"a": 0.4, "b": 0.4}, abs=1e-6)  # the gap halves in each round
    assert results == user.result_of("mine.toml", "--lockstep")["values"]


SCRIPT = """
import vicinal
from vicinal.mechanisms import Say
def mix(config):
    heard = yield Say(config.private)
    return STEP * sum(heard.messages.values())
STEP = 0.25
problem = {"agent": mix, "private": {"a": 0, "b": 8}}
print(vicinal.run([("a", "b")], plot=False, **problem).values["a"])
print(*vicinal.sweep([("a", "b")], seeds=2, jobs=2, lockstep=True, library="pyarrow", **problem)["mean"])
"""


def test_a_script_without_a_guard_runs_its_function_in_processes(user):
    (user.folder / "study.py").write_text(SCRIPT)
    assert user.run("python", "study.py").out.split() == ["2.0", "1.0", "1.0"]


# Like Jupyter, this calls `run` inside a selector loop, which cannot start processes on Windows.
RUN_IN_NOTEBOOK = """
import asyncio, json, users_code, vicinal
from vicinal.agents import KeyValue, linearizable
def has_three_operations(net):
    return len(net.history) == 3
async def cell():
    faults = {"event": [{"kind": "crash", "at": 3.0, "agents": ["b"], "down": 0.1}]}
    conditions = [linearizable(KeyValue()), has_three_operations]
    options = {"faults": faults, "duration": 300, "eventually": conditions}
    result = vicinal.run([("a", "b")], users_code.count_starts, **options)
    print(json.dumps([result.values, [check.verdict for check in result.checks]]))
if hasattr(asyncio, "WindowsSelectorEventLoopPolicy"):
    asyncio.set_event_loop_policy(asyncio.WindowsSelectorEventLoopPolicy())
asyncio.run(cell())
"""


def test_async_agent_restarts_with_its_store_and_its_history_is_kept(user):
    assert json.loads(user.run("python", "-c", RUN_IN_NOTEBOOK).out) == [
        {"a": 2, "b": "sent"},
        ["pass", "pass"],
    ]


def test_page_is_served_and_ctrl_c_leaves_no_process(user):
    program = user.start("vicinal", "run", *SMALL, *ENDLESS, "--quiet", "--page", "--port=0", "--out=run")
    url = program.until(lambda: re.search(r"page: (\S+)", program.err))[1]
    program.until(lambda: list(user.folder.glob("run/telemetry/part-*.parquet")))
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=300) as page:
        assert b"<html" in page.read()
    program.press_ctrl_c()
    assert program.wait() == 130
    assert "ended by SIGINT; every process has been stopped" in program.err


INTERRUPT_BUSY_LOOP = """
import asyncio, contextlib, signal, sys
from vicinal.broker.embedded import EmbeddedBroker
from vicinal.command import main

async def interrupt(*arguments):
    for size in (65536, 1):
        with contextlib.suppress(BlockingIOError):
            while True:
                asyncio.get_running_loop()._csock.send(bytes(size))
    print("the socket is full")
    signal.raise_signal(signal.SIGINT)
    await asyncio.Future()

EmbeddedBroker.start = interrupt
sys.exit(main())
"""


@on_windows
@pytest.mark.usefixtures("demo")
@pytest.mark.parametrize(
    "command",
    [
        "run star-9",
        "check demo --probe",
        "doctor",
        "deviate star-9 --agent=a02 --strategy=shift --size=0.5 --over=broker",
    ],
)
def test_ctrl_c_prints_no_traceback_if_the_loops_wakeup_socket_is_full(demo_user, command):
    program = demo_user.run("python", "-c", INTERRUPT_BUSY_LOOP, *command.split(), code=130)
    assert "the socket is full" in program.out
    assert "wakeup" not in program.err


@on_windows
def test_a_function_waits_in_another_thread_inside_an_event_loop(user):
    code = "import asyncio; from vicinal._caller.threads.blocking import run_blocking\n"
    code += "async def cell(): print(run_blocking(asyncio.sleep(0, 'done')))\nasyncio.run(cell())"
    assert user.run("python", "-c", code).out == "done\n"


RUN_SPINNING = """
import os, users_code, vicinal
print(os.getpid(), flush=True)
patient = {"synchrony.step_timeout": 600}
vicinal.run([("a", "b")], users_code.spin, rules={"folder": os.getcwd()}, duration=600, overrides=patient)
"""


def test_killed_runner_leaves_no_process_or_store_although_agents_spin(user, tmp_path, monkeypatch):
    temporary = tmp_path / "temporary"
    temporary.mkdir()
    monkeypatch.setenv("TMPDIR", str(temporary))
    program = user.start("python", "-c", RUN_SPINNING)
    program.until(lambda: list(user.folder.glob("*.spins")))
    assert list(temporary.glob("vicinal-store-*"))
    os.kill(int(program.out), getattr(signal, "SIGKILL", signal.SIGTERM))
    assert program.wait() != 0
    assert not list(temporary.glob("vicinal-*"))


@pytest.mark.parametrize(
    "command", ["compose", "compose --self-contained --with-dockerfile", "deploy kubernetes"]
)
def test_project_has_unix_line_ends_and_can_be_written_again(user, command):
    project = user.folder / "project"
    (project / "mine").mkdir(parents=True)
    (project / "mine" / "mine.toml").write_text(OWN_SCENARIO, newline="\n")
    (project / "mine" / "users_code.py").write_text((user.folder / "users_code.py").read_text(), newline="\n")
    for _ in range(2):
        user.run("vicinal", *command.split(), project / "mine" / "mine.toml", "--out", "project")
    files = {
        path: path.read_bytes()
        for path in project.rglob("*")
        if path.is_file() and path.suffix not in (".whl", ".pyc")
    }
    assert project / "play.sh" in files
    assert [path for path, content in files.items() if b"\r" in content] == []
    assert [
        path for path, content in files.items() if re.search(rb"(secrets|mine|\.)\\+\w{3}", content)
    ] == []
    assert not list(project.glob(".secrets-*"))


# This stands in for a container. Windows refuses an agent without a runner, which no signal could stop.
CONTAINER = """
import asyncio, sys
from vicinal.node._process import standalone
if sys.platform == "win32":
    asyncio.ProactorEventLoop.add_signal_handler = lambda *arguments: None
sys.exit(standalone.main(["--part", "project/secrets/host-0.json", "--stay", "--quiet"]))
"""
BROKER = """
server_name: test
listen: "127.0.0.1:-1"
jetstream { store_dir: "store" }
mqtt {
    listen: "127.0.0.1:PORT"
    tls { cert_file: "project/secrets/broker.pem", key_file: "project/secrets/broker-key.pem" }
}
"""


def test_record_follows_a_generated_project_over_tls(user, small_outcome):
    user.run("vicinal", "compose", *SMALL, "--set=record.plot=false", "--hosts=1", "--out=project")
    secrets = user.folder / "project" / "secrets"
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    for path in (secrets / "host-0.json", secrets / "recorder.json"):
        access = json.loads(path.read_bytes())
        access["broker"] |= {"host": "127.0.0.1", "port": port, "ca": str(secrets / "ca.pem")}
        path.unlink()
        path.write_text(json.dumps(access))
    (user.folder / "broker.conf").write_text(BROKER.replace("PORT", str(port)))
    broker = user.start(shutil.which("nats-server", path=sysconfig.get_path("scripts")), "-c", "broker.conf")
    broker.until(lambda: "Server is ready" in broker.err)
    options = ("--access", secrets / "recorder.json", "--ready", "ready", "--out", "run", "--json")
    recorder = user.start("vicinal", "record", secrets / "scenario.json", *options)
    recorder.until((user.folder / "ready").exists)
    user.start("python", "-c", CONTAINER)
    assert recorder.wait() == 0, recorder.err
    assert outcome(json.loads(recorder.out)) == small_outcome


def test_doctor_finds_nothing_broken_and_gives_only_advice_that_applies(user):
    report = user.run("vicinal", "doctor", "--json").out
    assert "broker nats-server" in report
    if sys.platform == "win32":
        assert "spawn: " in report
        assert not re.search("ulimit|uvloop|mosquitto|distributed|apt ", report)


@on_windows
def test_pausing_is_refused_with_the_reason(user):
    pause = '--set=faults.event=[{kind="pause", at=0, agents=["a00"], lasts=1.0}]'
    assert "because Windows has no SIGSTOP" in user.run("vicinal", "run", *SMALL, pause, code=2).err
    assert not (user.folder / "runs").exists()
