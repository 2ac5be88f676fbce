"""Test that programs written from the manual of version 0.2 give the results that they gave then."""

import itertools
import json
import shutil
from pathlib import Path

import pytest

import vicinal
from vicinal.mechanisms import Allocation, DirectMechanism, Say

_calls = itertools.count()


class Metered(DirectMechanism[float]):
    """Only the judge knows the taxes. Its value ``used`` cannot be recomputed."""

    def protocol(self, agent, wanted, routes):
        yield Say(None, kind="ready")
        return Allocation([wanted])

    def utility(self, wanted, allocation):
        return allocation[0]

    def judge(self, run):
        taxes = {agent: 2 * result["allocation"][0] for agent, result in run.results.items()}
        return {"taxes": taxes, "used": next(_calls)}

    def checks(self, result):
        return []


def check_after(directory, change):
    from vicinal.runner._check.run_checks import verify_run_directory

    stored = json.loads((directory / "result.json").read_text())
    change(stored)
    (directory / "result.json").write_text(json.dumps(stored))
    return next(line for line in verify_run_directory(directory).lines if line.name == "stored-result")


def test_an_edited_tax_fails_although_the_mechanism_does_not_list_it(tmp_path):
    arguments = {"mechanism": f"{__name__}:Metered", "private": {"a": 1.0, "b": 2.0}}
    vicinal.run([("a", "b")], **arguments, lockstep=True, plot=False, out=tmp_path / "run")
    untouched = check_after(tmp_path / "run", lambda stored: None)
    assert untouched.verdict == "pass"
    assert untouched.reason.endswith("used is not compared (differs between two evaluations)")
    edited = check_after(tmp_path / "run", lambda stored: stored["taxes"].update(a=102.0))
    assert (edited.verdict, edited.flaw) == ("fail", "taxes.a = 102.0, expected 2.0")


def test_a_key_that_an_earlier_version_did_not_store_is_named_and_skipped(tmp_path):
    directory = shutil.copytree(Path(__file__).parent / "134be277/runs/masked", tmp_path / "run")
    line = check_after(directory, lambda stored: stored.pop("allocation"))
    assert line.verdict == "pass"
    assert line.reason.endswith("allocation is not compared (not stored by the run's version)")
    assert check_after(directory, lambda stored: stored.update(allocation={})).verdict == "fail"


def test_consensus_reads_a_number_named_value_on_every_node(tmp_path):
    import networkx as nx  # agents import this module for its mechanism

    graph = nx.cycle_graph(4)
    nx.set_node_attributes(graph, dict(enumerate([18.0, 22, 24.0, 20.0])), "value")
    mechanism = {"name": "consensus", "primitive": "ratio"}
    result = vicinal.run(graph, mechanism=mechanism, lockstep=True, plot=False, out=tmp_path / "run")
    assert result.values[0] == pytest.approx([21.0], abs=1e-4)


def count(config):
    yield Say(0, kind="count")


def test_a_driver_lists_its_suspects(virtual_network):
    net = virtual_network([("a", "b")], count)
    net.run()
    assert net.agents["a"].suspects() == {}
