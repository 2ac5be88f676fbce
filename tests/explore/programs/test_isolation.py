"""What a start does to its streams, folder, loggers and locks reaches no other start, agent or test."""

import contextlib
import importlib
import io
import logging
import logging.config
import logging.handlers
import os
import platform
import socket
import sys
import threading
import time
from pathlib import Path
from unittest import mock

import paho.mqtt.client as mqtt
import pytest

from tests.explore.programs.running import call, crash, fail, simulate, write
from vicinal import Simulation
from vicinal.agents import mqtt_broker, run_program

posix = pytest.mark.skipif(os.name != "posix", reason="needs fcntl, uname or Unix sockets")


def run_twice_in_two_agents(program, **options):
    """Return the agents' exit codes. Each has crashed once, while the other was running."""

    async def agent(node):
        try:
            await run_program(program)
        except SystemExit as error:
            return error.code

    faults = {"event": crash(0.2, "a", 0.1)["event"] + crash(0.4, "b", 0.1)["event"]}
    return Simulation([("a", "b")], agent, intercept=True, faults=faults, **options).run().results


@pytest.mark.parametrize(
    "line",
    [
        "sys.stdout = io.TextIOWrapper(sys.stdout.buffer)",
        "sys.stdout = io.TextIOWrapper(sys.stdout.detach())",
        "sys.stdout = os.fdopen(sys.stdout.fileno(), 'w', 1)",
        "sys.stdout = open(sys.stdout.fileno(), 'w')",
        "os.dup2(sys.stderr.fileno(), sys.stdout.fileno())",
        "sys.stdout.reconfigure(encoding='utf-16')",
        "sys.stderr.close()",
    ],
)
def test_a_start_changes_only_its_own_streams(line, capfd):
    write("app.py", f"import io, os, sys, time\n{line}\nprint('up')\ntime.sleep(1)\nexit(3)")
    streams = (sys.stdin, sys.stdout, sys.stderr)
    with mock.patch("sys.stdin", io.StringIO()):
        assert run_twice_in_two_agents("app.py") == {"a": 3, "b": 3}
        assert not sys.stdin.closed  # `exit` closes it
    assert (sys.stdin, sys.stdout, sys.stderr) == streams
    print("test")
    print("error", file=sys.stderr)
    assert capfd.readouterr() == ("up\n" * 4 + "test\n", "error\n")


def test_a_start_does_not_see_the_wrappers_of_earlier_ones():
    def main():
        was_wrapped = isinstance(sys.stdout, mock.Mock)
        sys.stdout = mock.Mock(wraps=sys.stdout)  # as `colorama.init` does
        time.sleep(1)
        return was_wrapped or not isinstance(sys.stdout, mock.Mock)

    assert run_twice_in_two_agents(main) == {"a": 0, "b": 0}


def test_a_program_uses_its_streams_as_text_files():
    def main():
        assert isinstance(sys.stdout, io.TextIOWrapper)
        with pytest.raises(UnicodeEncodeError):
            print("→")
        sys.stdout.reconfigure(encoding="utf-8")
        print("→", end="", flush=True)
        return next(sys.stdin), sys.stdout is sys.__stdout__

    output = io.TextIOWrapper(io.BytesIO(), "cp1252")  # as a pipe is on Windows
    with mock.patch.multiple(sys, stdin=io.StringIO("on\noff"), stdout=output, __stdout__=output):
        assert call(main) == ("on\n", True)
    assert (output.encoding, output.buffer.getvalue()) == ("cp1252", rb"\u2192")


def test_a_test_may_mock_open():
    def read_sensor():
        with open("sensor") as file:
            return file.read()

    with mock.patch("builtins.open", mock.mock_open(read_data="42")):
        assert call(read_sensor) == "42"


def test_each_start_has_its_own_folder(tmp_path):
    write("app/app.py", "import os, sys, time\nos.chdir('app')\ntime.sleep(1)\nsys.exit(os.getcwd())")
    assert set(run_twice_in_two_agents("app/app.py").values()) == {str(tmp_path / "app")}
    assert Path.cwd() == tmp_path


@posix
def test_a_program_may_remove_its_folder(tmp_path):
    Path("gone").mkdir()
    call(lambda: (os.chdir("gone"), (tmp_path / "gone").rmdir(), time.sleep(1)))
    assert Path.cwd() == tmp_path


@pytest.mark.parametrize("name", ["tests_own", "app.child"])
def test_the_configuration_of_a_programs_logging_spares_the_tests_handlers(name):
    def main():
        logging.config.dictConfig({"version": 1, "loggers": {"app": {}}})
        time.sleep(2)
        logging.shutdown()
        time.sleep(100)

    logger, handler = logging.getLogger(name), logging.FileHandler("log", "w")
    logger.addHandler(handler)
    with contextlib.closing(handler), simulate(main, always=[lambda net: not logger.disabled]) as simulation:
        simulation.advance(3)
        logger.error("kept")
    logger.removeHandler(handler)
    assert Path("log").read_text() == "kept\n"


@posix
def test_a_lock_against_a_second_instance_stops_only_its_own_start():
    import fcntl

    kept = []

    def main():
        kept.extend([os.open("lock", os.O_CREAT | os.O_RDWR), os.open("lock", os.O_RDWR)])
        first, second = kept[-2:]
        fcntl.flock(first, fcntl.LOCK_EX | fcntl.LOCK_NB)
        fcntl.lockf(first, fcntl.LOCK_EX | fcntl.LOCK_NB)
        with pytest.raises(BlockingIOError):
            fcntl.flock(second, fcntl.LOCK_SH | fcntl.LOCK_NB)
        start = time.monotonic()
        threading.Timer(1, fcntl.flock, [first, fcntl.LOCK_UN]).start()
        fcntl.flock(second, fcntl.LOCK_EX)
        return round(time.monotonic() - start)

    assert run_twice_in_two_agents(main, variables={"kept": "shared"}) == {"a": 1, "b": 1}
    with Path("lock").open() as file:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    for descriptor in kept:
        os.close(descriptor)


@posix
def test_closing_a_file_frees_its_lock():
    import fcntl

    def main():
        with Path("lock").open("w") as second:
            with Path("lock").open("w") as first:
                fcntl.flock(first, fcntl.LOCK_EX)
            fcntl.flock(second, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return "locked"

    assert call(main) == main()


@posix
def test_a_closed_descriptor_does_not_pass_its_lock_to_the_next_file():
    import fcntl

    def main():
        with Path("lock").open("w") as first:
            fcntl.flock(first.fileno(), fcntl.LOCK_EX)
        with Path("lock").open(), Path("lock").open("a") as third:
            fcntl.flock(third.fileno(), fcntl.LOCK_EX | fcntl.LOCK_NB)
        return "locked"

    assert call(main) == main()


@posix
def test_a_program_does_not_wait_for_the_answer_of_a_daemon():
    def main():
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
            sent = sock.sendmsg([b"a", b"bc"], [], 0, "daemon")
            with pytest.raises(OSError, match="no daemon is simulated"):
                sock.recv(1)
            sock.shutdown(socket.SHUT_RDWR)
        return sent

    assert call(main) == 3


@posix
def test_a_unix_socket_serves_as_a_lock_and_takes_log_records(capsys):
    def main():
        lock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        lock.bind("\0only one")
        with pytest.raises(OSError, match="in use"):
            socket.socket(socket.AF_UNIX).bind("\0only one")
        with pytest.raises(ConnectionRefusedError, match="no daemon is simulated"):
            socket.socket(socket.AF_UNIX).connect("daemon")
        logging.root.addHandler(logging.handlers.SysLogHandler("syslog"))
        logging.root.error("dropped")
        time.sleep(1)

    assert run_twice_in_two_agents(main) == {"a": 0, "b": 0}
    assert not capsys.readouterr().err


def test_a_test_may_mock_the_class_of_sockets():
    def main():
        socket.socket().bind("lock")
        time.sleep("1".count("1"))  # the audit examines each call of a built-in method

    with mock.patch("socket.socket") as made:
        assert run_twice_in_two_agents(main) == {"a": 0, "b": 0}
        assert made.return_value.bind.call_count == 4
        assert "patch the program's own function" in fail(main).reason  # beside a broker


@posix
def test_each_agent_has_its_own_host_name():
    results = run_twice_in_two_agents(lambda: time.sleep(1) or platform.node() + os.uname().nodename)
    assert results == {"a": "aa", "b": "bb"}


@pytest.mark.parametrize("is_shared", [True, False])
def test_two_agents_with_one_client_id_get_a_notice(is_shared, caplog):
    def main():
        name = f"p{os.getpid()}" if is_shared else socket.gethostname()
        client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, name)
        client.connect("broker")
        client.loop_forever()

    async def agent(node):
        await (mqtt_broker(node) if node.id == "broker" else run_program(main))

    Simulation({"broker": ["a", "b"]}, agent, intercept=True, duration=1, faults=crash(0.3, "a", 0.1)).run()
    assert ("agent a and agent b with the one client id" in caplog.text) == is_shared
    assert [record.args[0].name for record in caplog.records if record.name == "vicinal"] == [
        "unsimulated"
    ] * is_shared


@pytest.fixture
def library(monkeypatch):
    text = "jobs = []\nclass Job:\n    def __init__(self):\n        jobs.append(self)\ndefault = Job()"
    write("site-packages/scheduler.py", text)
    monkeypatch.syspath_prepend("site-packages")
    importlib.import_module("scheduler")
    yield
    del sys.modules["scheduler"]


@pytest.mark.parametrize(
    ("line", "options", "is_named"),
    [
        ("scheduler.jobs.append(lambda: 1)", {}, True),
        ("job = scheduler.Job()", {}, True),
        ("scheduler.jobs.append(socket.socket())", {}, True),
        ("scheduler.jobs.append(sys.stderr)", {}, True),
        ("job = scheduler.default", {}, False),
        ("job = scheduler.Job()", {"fresh": ["scheduler"]}, False),
        ("job = scheduler.Job()", {"faults": {}}, False),
    ],
)
def test_a_failure_names_fresh_if_a_library_holds_objects_of_an_earlier_start(
    line, options, is_named, library
):
    imports = "import scheduler, socket, sys, time, paho.mqtt.client as mqtt"
    write(
        "app.py", f"{imports}\nclient = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2)\n{line}\ntime.sleep(3)"
    )
    failure = fail("app.py", **{"faults": crash(1), **options})
    assert ("fresh=['scheduler']" in str(failure)) == ("fresh=" in failure.reason) == is_named


def test_fresh_is_named_for_a_function_too(library):
    def main():
        import scheduler

        scheduler.jobs.append(socket.socket())
        time.sleep(3)

    assert "fresh=['scheduler']" in str(fail(main, faults=crash(1)))
