"""Test the history that async agents keep in real processes."""

import math
import shutil
from pathlib import Path

import pytest

import vicinal
from tests.explore import cached_register
from tests.explore.cached_register import consistent, register
from vicinal import Failure
from vicinal._cli.entry_point import main
from vicinal._results.record.run_files.history_file import read_history, write_history
from vicinal.agents import Snapshot
from vicinal.node._async.history import CompleteHistory
from vicinal.node._process.async_agents.history_log import HistoryLog, read_history_logs

PAIR = [("client", "server")]
SCENARIO = """
topology = { nodes = ["client", "server"], edges = [["client", "server"]] }
record = { every = 0, plot = false }

[mechanism]
agent = "stored_register:register"
eventually = ["stored_register:consistent"]
"""


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_a_killed_client_loses_no_call_and_the_correct_store_passes():
    history = read_history(Path(vicinal.run(PAIR, register, eventually=[consistent]).run_dir))
    calls = [(op.name, op.args, op.returned is not None) for op in history]
    assert calls == [
        ("write", ([1, b"one"],), True),
        ("write", (2,), True),
        ("write", (3,), False),
        ("read", (), True),
    ]
    times = [time for op in history for time in (op.called, op.returned) if time is not None]
    assert times == sorted(times)


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_a_stale_read_after_a_crash_is_caught():
    with pytest.raises(Failure, match=r"(?s)no order explains.*read\(\) -> \[1, b'one'\]  <- impossible"):
        vicinal.run(PAIR, register, rules={"stale": True}, eventually=[consistent])


@pytest.mark.processes
def test_a_stored_run_is_checked_again_from_its_history(tmp_path, capsys):
    shutil.copy(cached_register.__file__, tmp_path / "stored_register.py")
    (tmp_path / "register.toml").write_text(SCENARIO)
    run = tmp_path / "run"
    assert main(["run", str(tmp_path / "register.toml"), "--quiet", "--out", str(run)]) == 0
    assert main(["check", str(run)]) == 0
    file = run / "history.msgpack"
    data = file.read_bytes()
    result_of_read = data.rindex(b"result") + len(b"result")
    file.write_bytes(data[:result_of_read] + b"\x07" + data[result_of_read + 1 :])
    assert main(["check", str(run)]) == 1
    assert "read() -> 7" in capsys.readouterr().out
    file.write_bytes(data[:-1])
    assert main(["check", str(run)]) == 2
    assert "history.msgpack: truncated" in capsys.readouterr().err
    file.unlink()
    assert main(["check", str(run)]) == 1


def open_log(folder):
    return HistoryLog(folder, 0, on_return=lambda: None, fail=pytest.fail)


def test_a_kill_at_any_byte_leaves_calls_open_or_absent(tmp_path):
    log = open_log(tmp_path)
    log.record_call("a", "read", ())(5)
    assert [op.returned for op in read_history_logs("a", tmp_path, 0.0, math.inf)] == [None]
    log.save_returns()
    (file,) = tmp_path.iterdir()
    data = file.read_bytes()
    stages = []
    for size in range(len(data) + 1):
        file.write_bytes(data[:size])
        stages.append(tuple(op.result for op in read_history_logs("a", tmp_path, 0.0, math.inf)))
    assert list(dict.fromkeys(stages)) == [(), (None,), (5,)]


def test_a_model_gets_lists_and_tuples_as_in_a_simulation(tmp_path):
    value = [1, (2, []), {"key": ["tuple", ()]}, {(0, 1): [2], 3: ()}, 2**70]
    log = open_log(tmp_path)
    log.record_call("a", "swap", (value,))(value)
    log.save_returns()
    write_history(tmp_path, read_history_logs("a", tmp_path, 0.0, math.inf))
    (operation,) = read_history(tmp_path)
    assert (operation.args, operation.result) == ((value,), value)


@pytest.mark.parametrize("value", [object(), {print: 2}], ids=type)
def test_a_value_that_would_change_in_the_file_is_refused(tmp_path, value):
    with pytest.raises(TypeError, match="the arguments of the operation 'write' cannot be saved"):
        open_log(tmp_path).record_call("a", "write", (value,))


def test_a_run_without_operations_does_not_pass():
    with pytest.raises(AssertionError, match="nothing to check"):
        consistent(Snapshot(history=CompleteHistory()))
