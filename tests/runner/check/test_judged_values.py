"""Test that `vicinal check` compares the stored values that only a user's judge computes."""

import itertools
import json
import shutil
from pathlib import Path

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
    arguments = {"agent": Metered, "private": {"a": 1.0, "b": 2.0}}
    vicinal.run([("a", "b")], **arguments, lockstep=True, plot=False, out=tmp_path / "run")
    untouched = check_after(tmp_path / "run", lambda stored: None)
    assert untouched.verdict == "pass"
    assert untouched.reason.endswith("used is not compared (differs between two evaluations)")
    edited = check_after(tmp_path / "run", lambda stored: stored["taxes"].update(a=102.0))
    assert (edited.verdict, edited.flaw) == ("fail", "taxes.a = 102.0, expected 2.0")


def test_a_key_that_an_earlier_version_did_not_store_is_named_and_skipped(tmp_path):
    directory = shutil.copytree(Path(__file__).parents[2] / "released/134be277/runs/masked", tmp_path / "run")
    line = check_after(directory, lambda stored: stored.pop("allocation"))
    assert line.verdict == "pass"
    assert line.reason.endswith("allocation is not compared (not stored by the run's version)")
    assert check_after(directory, lambda stored: stored.update(allocation={})).verdict == "fail"
