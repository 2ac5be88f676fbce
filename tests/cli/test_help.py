"""Tests that every command's help has examples and that misspelt arguments get a suggestion."""

import argparse
import sys

import pytest

from vicinal._cli.entry_point import _build_parser, main
from vicinal._cli.parser import COMMAND_GROUPS
from vicinal.topologies import bundled

COMMANDS = next(a for a in _build_parser()._actions if isinstance(a, argparse._SubParsersAction)).choices


@pytest.mark.extended("takes over a quarter of a second")
def test_the_program_and_every_command_show_examples(capsys: pytest.CaptureFixture[str]) -> None:
    for arguments in ([], *([name] for name in COMMANDS)):
        with pytest.raises(SystemExit) as end:
            main([*arguments, "--help"])
        assert end.value.code == 0
        said = capsys.readouterr().out
        assert "example" in said, arguments
        assert f"vicinal {' '.join(arguments)}" in said.partition("example")[2], arguments


@pytest.mark.parametrize(
    ("arguments", "meant"),
    [
        (["plt", "run"], "plot"),
        (["run", "star-9", "--virtul"], "--virtual"),
        (["completion", "bsh"], "bash"),
    ],
)
def test_unknown_word_suggests_the_nearest(
    arguments: list[str], meant: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as end:
        main(arguments)
    assert end.value.code == 2
    assert f"(did you mean {meant}?)" in capsys.readouterr().err


def test_unknown_published_figure_suggests_the_nearest(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["reproduce", "chapter-4"]) == 2
    assert "(did you mean chapter4?)" in capsys.readouterr().err


@pytest.mark.parametrize("option", ["--zzzzzz", "--grid"])
def test_nothing_is_suggested_where_nothing_is_near_or_the_option_is_another_commands(
    option: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        main(["run", "star-9", option])
    assert "did you mean" not in capsys.readouterr().err


def test_help_lists_every_command_once_under_a_task() -> None:
    assert sorted(name for names in COMMAND_GROUPS.values() for name in names) == sorted(COMMANDS)
    assert "  Make a group decision\n    decide " in _build_parser().format_help()


def test_a_pipe_receives_one_scenario_per_line_and_nothing_else(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["scenarios"]) == 0
    rows = [line.split(maxsplit=1) for line in capsys.readouterr().out.splitlines()]
    assert rows == [[name, title] for name, title, _ in bundled()]


def test_a_terminal_shows_every_scenario_once_under_a_task(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    assert main(["scenarios"]) == 0
    *groups, _hint = [block.splitlines() for block in capsys.readouterr().out.split("\n\n")]
    names = {task: [line.split()[0] for line in lines] for task, _rule, *lines in groups}
    assert sorted(name for group in names.values() for name in group) == [name for name, _, _ in bundled()]
    assert names["Schedule and bill shared energy"][0] == "transformer-8"
    assert "apex-voting-31" in names["Make a group decision"]
