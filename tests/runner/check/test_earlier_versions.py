"""Test that a stored run keeps its stored verdict when the judges change, unless it was altered."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import vicinal
from tests.runner.check import tampering
from vicinal._cli.entry_point import main
from vicinal._results.judge.stored_verdict import NEW_FINDING
from vicinal._show.page.listed_run import summarise_run
from vicinal._show.page.run_follower import RunFollower
from vicinal._show.page.scene import read_scene
from vicinal.interface import plugins
from vicinal.interface.checks import EFFICIENCY, measured
from vicinal.mechanisms import Allocation, DirectMechanism
from vicinal.runner._check.run_checks import verify_run_directory

# Version 0.1 stored this run of a user's mechanism. It has no view.json, and its code imports former names.
POOL = Path(__file__).parent / "stored" / "pool"


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def edit(path, **entries):
    path.write_text(json.dumps(json.loads(path.read_text()) | entries))


def backdate(directory):
    edit(directory / "meta.json", versions={"vicinal": "0.20.0"})
    return directory


def store_consensus(**options):
    numbers = {0: 1.0, 1: 5.0, 2: 9.0}
    vicinal.run(
        [(0, 1), (1, 2)], "consensus", private=numbers, lockstep=True, plot=False, out="run", **options
    )
    return Path("run")


def change_judge(monkeypatch, name, number):
    """Let the check ``name`` of consensus measure this number against a tolerance of 1."""
    mechanism = type(plugins.load_mechanism("consensus"))
    changed = measured(name, number, 1.0, "a changed rule")
    for hook in ("checks", "verify"):
        original = getattr(mechanism, hook)

        def with_change(self, run, original=original):
            return [*(check for check in original(self, run) if check.name != name), changed]

        monkeypatch.setattr(mechanism, hook, with_change)


@pytest.mark.parametrize("name", [EFFICIENCY, "novelty"])
def test_a_stricter_judge_gives_a_new_finding_beside_the_stored_pass(name, monkeypatch, capsys):
    directory = backdate(store_consensus())
    change_judge(monkeypatch, name, 2.0)
    result = vicinal.open_run(directory)
    assert (result.passed, result.verdict, result.as_dict()["kept_promise"]) == (True, "kept", True)
    assert [check.name for check in result.checks if NEW_FINDING in check.reason] == [name]
    assert "failed" not in result.report()
    follower = RunFollower(read_scene(directory))
    follower.open()
    assert follower.result.passed
    assert main(["check", "run"]) == 0
    assert f"do not change the stored verdict: {name}" in " ".join(capsys.readouterr().out.split())
    assert verify_run_directory(directory, {name: 1.5}).failed == (name,)


def test_a_run_of_this_version_gets_no_such_excuse(monkeypatch):
    directory = store_consensus()
    change_judge(monkeypatch, EFFICIENCY, 2.0)
    assert verify_run_directory(directory).failed == (EFFICIENCY,)


def test_a_milder_judge_does_not_pass_a_run_that_has_failed(monkeypatch):
    with monkeypatch.context() as then:
        change_judge(then, EFFICIENCY, 2.0)
        directory = backdate(store_consensus())
    verdict = json.loads((directory / "result.json").read_text())["verdict"]
    edit(directory / "result.json", verdict=f"{verdict}; 0 agents did not converge")
    result = vicinal.open_run(directory)
    assert (result.passed, result.verdict, summarise_run(directory)["text"]) == (False, verdict, verdict)
    assert [check.name for check in result.checks if check.verdict == "fail"] == [EFFICIENCY]
    assert verify_run_directory(directory).failed == ("stored-verdict",)


def test_a_notice_that_strict_now_forbids_does_not_fail_a_stored_run():
    directory = backdate(store_consensus(overrides={"notices.strict": True}))
    edit(directory / "result.json", notices=["the run may have diverged"])
    assert (vicinal.open_run(directory).passed, main(["check", "run"])) == (True, 0)


def alter_report(directory):
    tampering.accounts(directory, lambda reports: reports["1"]["result"].update(value=[6.0]))


def alter_result(directory):
    edit(directory / "result.json", values={"0": [6.0], "1": [6.0], "2": [6.0]})


def alter_record(directory):
    tampering.alter_measurement(directory, "estimate", lambda rounds: {(rounds[3], "1"): 1e6})


@pytest.mark.parametrize("has_new_finding", [False, True])
@pytest.mark.parametrize("alter", [alter_report, alter_result, alter_record])
def test_an_altered_file_still_fails(alter, has_new_finding, monkeypatch):
    directory = backdate(store_consensus(overrides={"mechanism.primitive": "ratio"}))
    if has_new_finding:
        change_judge(monkeypatch, EFFICIENCY, 2.0)
    assert not verify_run_directory(directory).failed
    alter(directory)
    assert verify_run_directory(directory).failed


@pytest.mark.parametrize("forged", [{}, {"verdict": "kept"}])
def test_a_failure_cannot_be_edited_into_a_pass(forged, monkeypatch):
    with monkeypatch.context() as then:
        change_judge(then, EFFICIENCY, 2.0)
        directory = backdate(store_consensus())
    edit(directory / "result.json", kept_promise=True, **forged)
    assert "stored-result" in verify_run_directory(directory).failed


def joining_lists(config):
    heard = yield vicinal.Say([1])
    if "LATER" in os.environ:  # what a mechanism gets in lockstep since 0.22
        return [[0] + theirs for theirs in heard.broadcasts.values()]  # noqa: RUF005
    return 1


def test_a_replay_that_raises_is_excused_only_for_another_version(monkeypatch):
    vicinal.run([(0, 1)], joining_lists, expected=1, lockstep=True, plot=False, out="run")
    monkeypatch.setenv("LATER", "")
    assert verify_run_directory(Path("run")).failed
    verdicts = {check.name: check.verdict for check in verify_run_directory(backdate(Path("run"))).lines}
    assert (verdicts["replay"], verdicts["expected"]) == ("not checked", "pass")
    assert "fail" not in verdicts.values()


class Joining(DirectMechanism):
    def protocol(self, agent, bid, routes):
        heard = yield vicinal.Say([1.0])
        if "LATER" in os.environ:
            return [[0.0] + theirs for theirs in heard.broadcasts.values()]  # noqa: RUF005
        return Allocation([1.0])

    def utility(self, value, allocation):
        return value * allocation[0]


def test_a_mechanisms_replay_that_raises_is_not_checked_for_another_version(monkeypatch):
    vicinal.run([(0, 1)], Joining, private={0: 1.0, 1: 2.0}, lockstep=True, plot=False, out="run")
    monkeypatch.setenv("LATER", "")
    checks = {check.name: check for check in verify_run_directory(backdate(Path("run"))).lines}
    assert checks["replay"].verdict == "not checked"
    assert not any(check.verdict == "fail" for check in checks.values())


def command(*arguments):
    full = [sys.executable, "-P", "-m", "vicinal", *arguments]
    return subprocess.run(full, capture_output=True, text=True, check=False)


def test_a_run_of_version_0_1_with_its_own_mechanism_opens_without_its_code(capsys, monkeypatch):
    monkeypatch.delitem(sys.modules, "levelling", raising=False)  # the manual's example has this name too
    shutil.copytree(POOL, "pool")
    share = json.loads((POOL / "result.json").read_text())["allocation"]["a02"][0]
    for arguments, text in (
        (["show", "pool"], "efficiency"),
        (["export", "pool"], repr(share)),
        (["plot", "pool", "--out", "pool.svg"], ""),
        (["page", "pool", "--save", "pool.html"], ""),
        (["check", "pool", "--no-code"], "checks pass"),
    ):
        assert main(arguments) == 0, arguments
        assert text in capsys.readouterr().out
    assert Path("pool.svg").stat().st_size
    assert Path("pool.html").stat().st_size
    assert "levelling" not in sys.modules


@pytest.mark.extended("starts a process, so that the stored modules stay out of this one")
def test_code_with_a_former_import_is_refused_without_blaming_the_run():
    shutil.copytree(POOL, "pool")
    done = command("check", "pool")
    assert (done.returncode, done.stdout) == (2, "")
    for text in ("vicinal.mechanisms.family", "--no-code", "use vicinal 0.20.0"):
        assert text in done.stderr
    assert "nstall" not in done.stderr


JUDGED_AGENTS = """
import os
import vicinal

def in_rounds(config):
    yield vicinal.Say(1)
    return 1

async def at_once(node):
    if "LATER" in os.environ:
        raise TypeError("today's rules refuse this")
    return 1

def answer(graph):
    if "LATER" in os.environ:
        raise TypeError("today's rules refuse this")
    return 1
"""


@pytest.mark.extended("starts processes, so that the stored modules stay out of this one")
@pytest.mark.parametrize(
    ("mechanism", "code", "text"),
    [
        ('{agent = "own:in_rounds", expected = "own:answer"}', 2, "use vicinal 0.20.0"),
        ('{agent = "own:at_once", expected = 1, duration = 1}', 0, "cannot repeat the run"),
    ],
)
def test_code_that_fails_under_todays_rules_does_not_fail_the_run(mechanism, code, text, monkeypatch):
    Path("own.py").write_text(JUDGED_AGENTS)
    Path("own.toml").write_text(f"topology.edges = [[0, 1]]\nrecord.plot = false\nmechanism = {mechanism}")
    stored = command("run", "own.toml", "--virtual", "--out", "run")
    assert stored.returncode == 0, stored.stderr
    backdate(Path("run"))
    monkeypatch.setenv("LATER", "")
    done = command("check", "run")
    assert done.returncode == code, done.stdout + done.stderr
    assert text in " ".join((done.stdout + done.stderr).split())


@pytest.mark.extended("starts two processes, because each reads the versions only once")
def test_a_run_names_the_version_of_the_code_after_a_pull_into_an_editable_installation(monkeypatch):
    stale = Path("site/vicinal-0.20.0.dist-info")
    stale.mkdir(parents=True)
    (stale / "METADATA").write_text("Name: vicinal\nVersion: 0.20.0\n")
    monkeypatch.setenv("PYTHONPATH", str(stale.parent.resolve()), prepend=os.pathsep)
    assert command("run", "star-9", "--lockstep", "--out", "run").returncode == 0
    assert json.loads(Path("run/meta.json").read_text())["versions"]["vicinal"] == vicinal.__version__
    shutil.copytree(POOL, "pool")
    done = command("check", str(backdate(Path("pool"))))
    assert done.returncode == 2
    assert "cannot run the code that version 0.20.0 has stored" in " ".join(done.stderr.split())
