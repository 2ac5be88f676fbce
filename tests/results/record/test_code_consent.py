"""Test when the user is told of the code in a run directory, and asked whether to run it."""

import sys
from contextlib import nullcontext
from unittest.mock import Mock

import pytest

from vicinal._results.record.run_files.code_consent import confirm_stored_code, stored_code_policy
from vicinal.errors import UserError


def test_the_files_with_code_are_named_once(tmp_path, capsys):
    (tmp_path / "__pycache__").mkdir()
    for name in ("mine.py", "data.csv", "__pycache__/cached.pyc"):
        (tmp_path / name).touch()
    for _ in range(2):
        confirm_stored_code(tmp_path, ["mine:Home"])
    notice = capsys.readouterr().err
    assert [notice.count(name) for name in ("mine.py", "data.csv", "cached.pyc")] == [1, 0, 0]


def test_no_code_holds_until_its_command_ends(tmp_path):
    with stored_code_policy(no_code=True), pytest.raises(UserError, match="mine:Home"):
        confirm_stored_code(tmp_path, ["mine:Home"])
    confirm_stored_code(tmp_path, ["mine:Home"])


@pytest.mark.parametrize(
    ("is_command", "output", "asks"),
    [(True, "terminal", True), (False, "terminal", False), (True, "pipe", False), (True, None, False)],
)
def test_only_a_command_at_a_terminal_asks(tmp_path, monkeypatch, is_command, output, asks):
    terminal = Mock(isatty=lambda: True, readline=Mock(return_value="yes\n"))
    with monkeypatch.context() as patch, stored_code_policy(no_code=False) if is_command else nullcontext():
        patch.setattr(sys, "stdin", terminal)
        patch.setattr(sys, "stderr", terminal)
        patch.setattr(sys, "stdout", output and Mock(isatty=lambda: output == "terminal"))
        confirm_stored_code(tmp_path, ["mine:Home"])
    assert terminal.readline.called == ("y/N" in terminal.write.call_args.args[0]) == asks
