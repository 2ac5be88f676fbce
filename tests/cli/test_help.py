"""Tests that every command's help has examples and that misspelt arguments get a suggestion."""

from __future__ import annotations

import argparse

import pytest

from vicinal._cli.entry_point import _build_parser, main

COMMANDS = next(a for a in _build_parser()._actions if isinstance(a, argparse._SubParsersAction)).choices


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
