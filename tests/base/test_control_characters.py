"""Test that no error passes a character to a terminal that it would obey."""

import traceback
from pathlib import Path

import pytest

import vicinal
from vicinal._cli.entry_point import main

SHOP = """
import vicinal

def order(config):
    yield vicinal.Say(1)
    raise ValueError("\\x1b[2Jmüsli\\x9b\\rfor\\t0\\nis out")
"""
SHOWN = " [2Jmüsli  for\t0\nis out"


@pytest.fixture(autouse=True)
def shop():
    Path("control_shop.py").write_text(SHOP, "utf-8")
    Path("shop.toml").write_text('topology.edges = [[0, 1]]\nmechanism.agent = "control_shop:order"\n')


@pytest.mark.extended(but=["--lockstep"])
@pytest.mark.parametrize("mode", ["--lockstep", "--virtual", "--hosts=1"])
def test_the_error_and_the_traceback_of_a_run_have_blanks(mode, capfd):
    assert main(["run", "shop.toml", mode]) == 1
    printed = "".join(capfd.readouterr())
    assert SHOWN in printed
    assert not {"\x1b", "\x9b"} & set(printed)


@pytest.mark.extended("runs a sweep")
def test_a_sweep_and_its_table_have_blanks(capfd):
    for command in ("sweep shop.toml --lockstep --seeds 0 --jobs 1 --out study", "export study"):
        main(command.split())
        printed = "".join(capfd.readouterr())
        assert "[2Jmüsli" in printed
        assert not {"\x1b", "\x9b"} & set(printed)


def test_the_users_text_keeps_its_words_where_nodes_replace_ids():
    def fail(config):
        yield vicinal.Say(1)
        raise ValueError("\x1bagent a-b is out")

    with pytest.raises(vicinal.RunFailed, match=":  agent a-b is out"):
        vicinal.run([("A b", "C d")], fail, lockstep=True, out=False)


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_the_traceback_that_python_prints_has_blanks(mode):
    with pytest.raises(vicinal.RunFailed) as failure:
        vicinal.run("shop.toml", out=False, **{mode: True})
    printed = "".join(traceback.format_exception(failure.value))
    assert f"ValueError: {SHOWN}" in printed
    assert "in order" in printed
    assert not {"\x1b", "\x9b"} & set(printed)
