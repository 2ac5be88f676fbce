"""``result.report()`` gives the terminal's report."""

import networkx as nx
import pytest

import vicinal
from tests.runner.small_problems import ARROWS, BIDS, PAIR, Outbid, count
from vicinal._cli.entry_point import main


@pytest.fixture(autouse=True)
def work_in_a_new_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_the_report_is_what_the_command_shows(capsys):
    result = vicinal.run(nx.DiGraph(ARROWS), Outbid, private=BIDS, lockstep=True, out="run")
    capsys.readouterr()
    assert main(["show", "run"]) == 0
    assert result.report() == capsys.readouterr().out
    assert "payment" in result.report()


def test_a_metric_called_report_leaves_the_method():
    result = vicinal.run(PAIR, count, lockstep=True, out=False)
    result.numbers["report"] = 7
    assert "graph: outcome" in result.report()
    assert result.numbers["report"] == 7
