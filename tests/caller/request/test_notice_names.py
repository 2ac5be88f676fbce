"""Test the names of notices, and the keys ``notices.ignore`` and ``notices.strict``."""

import json
import logging
import math
import pickle
import re
import time
from collections import namedtuple
from pathlib import Path

import networkx as nx
import pytest
import scipy.io

import vicinal
from tests.package import list_source_files
from vicinal._base.notice import NOTICE_NAMES, Notice
from vicinal._caller.request.notices import log_notice
from vicinal._cli.entry_point import main
from vicinal.mechanisms import Say
from vicinal.runner._modes import unrecorded_run as _unrecorded_run
from vicinal.topologies import ScenarioError, load_scenario

ISLANDS = [("a", "b"), ("c", "d")]
BOTH = ["islands", "changed-types"]
SENDER = """
from collections import namedtuple
from vicinal.mechanisms import Say

def send_point(config):
    yield Say(namedtuple("Point", "x")(1))
    return 1
"""
SCENARIO = """
topology.edges = [["a", "b"], ["c", "d"]]
environment.values = { a = 1, b = 2, c = 3, d = 4 }
mechanism = { agent = "sender:send_point", expected = 1 }
record.plot = false
"""


def send_point(config):
    yield Say(namedtuple("Point", "x")(1))
    return 1


def stay(config):
    while True:
        yield Say(1)


@pytest.fixture
def scenario():
    Path("sender.py").write_text(SENDER)
    Path("two.toml").write_text(SCENARIO)
    return "two.toml"


def run(agent=send_point, **settings):
    given = []
    overrides = {f"notices.{key}": value for key, value in settings.items()}
    result = vicinal.run(
        ISLANDS, agent=agent, overrides=overrides, lockstep=True, plot=False, warn=given.append
    )
    return result, [notice.name for notice in given]


def test_the_source_uses_each_defined_name_and_no_other():
    call = re.compile(r'(?<![.\w])(?:Notice|with_name|name_notices)\(\s*"([\w-]+)"')
    used = {name for path in list_source_files() for name in call.findall(path.read_text("utf-8"))}
    assert used == set(NOTICE_NAMES)


def test_a_notice_is_its_text_and_keeps_its_name_in_a_pickle():
    copy = pickle.loads(pickle.dumps(Notice("islands", "text")))
    assert (copy, copy.name, json.dumps(copy)) == ("text", "islands", '"text"')


def test_savemat_writes_a_notice_as_its_text():
    scipy.io.savemat("notice.mat", {"notice": Notice("islands", "text")})
    assert scipy.io.loadmat("notice.mat")["notice"].tolist() == ["text"]


def test_the_islands_of_a_matrix_can_be_ignored():
    Path("g.csv").write_text(",a,b,ü\na,0,2.5,inf\nb,2.5,0,inf\nü,inf,inf,0\n", "utf-8")
    overrides = {"notices.ignore": ["islands", "changed-types"], "notices.strict": True}
    overrides["topology.format"] = "matrix"
    given = []
    result = vicinal.run(
        "g.csv", agent=send_point, overrides=overrides, lockstep=True, plot=False, warn=given.append
    )
    assert [notice.name for notice in result.notices if "not connected" in notice] == ["islands"]
    assert result.passed
    assert not given


@pytest.mark.parametrize("ignored", BOTH)
def test_an_ignored_notice_is_not_given_but_stays_in_the_stored_result(ignored):
    result, given = run(ignore=ignored)
    assert given == [name for name in BOTH if name != ignored]
    assert [notice.name for notice in vicinal.open_run(result.run_dir).notices] == BOTH
    assert {type(text) for text in result.as_dict()["notices"]} == {str}
    assert result.passed


def test_strict_fails_a_run_only_for_a_notice_that_is_not_ignored():
    assert run(strict=True, ignore=BOTH)[0].passed
    result, _ = run(strict=True, ignore=["islands"])
    assert not result.passed
    assert result.verdict == "notices.strict forbids changed-types"
    assert vicinal.open_run(result.run_dir).verdict == result.verdict


def test_the_terminal_shows_names_and_check_accepts_a_strict_failure(scenario, capsys, tmp_path):
    out = str(tmp_path / "run")
    assert main(["run", scenario, "--lockstep", f"--out={out}", "--set=notices.strict=true"]) == 1
    printed = capsys.readouterr().err
    assert "{c, d} [islands]\n" in printed
    assert "[changed-types]\n" in printed
    assert main(["check", out, "--json"]) == 0
    checks = json.loads(capsys.readouterr().out)["lines"]
    assert [check["verdict"] for check in checks if check["name"] == "stored-result"] == ["pass"]


def test_only_a_log_without_handlers_shows_the_name(caplog, capsys, monkeypatch):
    log_notice(Notice("islands", "text"))
    assert caplog.messages == ["text"]
    monkeypatch.setattr(logging.getLogger("vicinal"), "propagate", False)
    log_notice(Notice("islands", "text"))
    assert capsys.readouterr().err == "text [islands]\n"


def test_an_unknown_name_is_refused_with_the_list_of_names():
    with pytest.raises(ScenarioError, match=f"notices.ignore.*island.*{', '.join(NOTICE_NAMES)}"):
        load_scenario("star-9", {"notices.ignore": ["island"]})


def test_the_keys_change_no_hash():
    settings = {"notices.ignore": BOTH, "notices.strict": True}
    assert load_scenario("star-9", settings).hash == load_scenario("star-9").hash


def test_a_scenario_that_states_the_rule_of_its_stored_runs_has_their_hash():
    assert load_scenario("apex-voting-31", {"mechanism.rule": "root"}).hash.startswith("0679a07965")


def sweep(scenario, out="sweep", **settings):
    overrides = {f"notices.{key}": value for key, value in settings.items()}
    return vicinal.sweep(
        scenario, overrides=overrides, lockstep=True, out=out, resume=True, library="pyarrow"
    )


@pytest.mark.parametrize(("name", "passes"), [("slow", True), ("interpreted-input", False)])
def test_only_slow_fails_no_strict_run_or_sweep(name, passes, scenario, monkeypatch, tmp_path):
    monkeypatch.setattr("vicinal.topologies.scenario.list_own_code_notices", lambda _: [Notice(name, "text")])
    result, given = run(strict=True, ignore=BOTH)
    assert name in given
    assert result.passed == passes
    for _ in ("computed", "read from its file"):
        assert sweep(scenario, tmp_path, strict=True, ignore=BOTH)["kept"].to_pylist() == [passes]


def diverge(config):
    yield Say(1.0)
    return math.inf


def test_a_run_that_may_have_diverged_fails_if_it_is_strict():
    result = vicinal.run([(0, 1)], diverge, overrides={"notices.strict": True}, lockstep=True)
    assert not result.passed
    assert result.verdict == "notices.strict forbids divergence"


@pytest.mark.parametrize("name", ["direction", "any-withdrawn-name"])
def test_only_a_stored_run_may_ignore_a_notice_that_no_longer_exists(name):
    folder = Path(run(ignore=BOTH)[0].run_dir)
    sections = json.loads((folder / "resolved.json").read_text())
    sections["notices"]["ignore"].append(name)
    (folder / "resolved.json").write_text(json.dumps(sections))
    assert load_scenario(folder / "resolved.json").spec.notices.ignore == tuple(BOTH)
    assert main(["check", str(folder), "--no-code"]) == 0
    with pytest.raises(ScenarioError, match=f'remove "{name}"'):
        load_scenario("star-9", {"notices.ignore": ["islands", name]})


def test_a_sweep_judges_its_stored_rows_by_the_current_keys(scenario, caplog):
    assert sweep(scenario, strict=True)["verdict"].to_pylist() == [
        "notices.strict forbids changed-types, islands"
    ]
    stored = Path("sweep/cells.jsonl").read_bytes()
    caplog.clear()
    assert sweep(scenario, strict=True, ignore=BOTH)["kept"].to_pylist() == [True]
    assert caplog.messages == []
    assert sweep(scenario)["kept"].to_pylist() == [True]
    assert [record.args[0].name for record in caplog.records] == BOTH
    assert Path("sweep/cells.jsonl").read_bytes() == stored


@pytest.mark.processes
@pytest.mark.extended("starts a broker")
def test_a_name_travels_from_an_agents_process(scenario):
    result = vicinal.run(scenario, overrides={"notices.strict": True, "notices.ignore": BOTH}, hosts=1)
    assert [notice.name for notice in result.notices] == BOTH
    assert result.passed


@pytest.mark.extended(but=["lockstep"])
@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_the_notice_on_max_rounds_comes_while_an_endless_function_runs(mode):
    def stop(notice):
        raise TimeoutError(notice.name)

    options = {mode: True, "plot": False, "overrides": {"stopping.max_rounds": 5}}
    with pytest.raises(Exception, match="round-limit"):
        vicinal.run([("a", "b")], agent=stay, warn=stop, **options)


@pytest.mark.extended(but=["True-ignored0"])
@pytest.mark.parametrize("ignored", [[], ["round-limit"]])
@pytest.mark.parametrize("lockstep", [True, False])
def test_a_sweep_gives_the_notice_on_max_rounds_during_a_long_run(lockstep, ignored, caplog, monkeypatch):
    records = caplog.records  # a closure with `caplog` itself would make the sweep digest all of pytest

    def wait_for_notice(config):
        deadline = time.monotonic() + (1 if ignored else 30)
        while not records and time.monotonic() < deadline:
            yield Say(1)
        raise TimeoutError  # so that no notice comes with a result

    monkeypatch.setattr(_unrecorded_run, "_LONG_RUN_SECONDS", 0.0)
    monkeypatch.setitem(globals(), "stay", wait_for_notice)
    scenario = {
        "topology": {"edges": [["a", "b"]]},
        "mechanism": {"agent": f"{__name__}:stay"},
        "stopping": {"max_rounds": 5},
        "notices": {"ignore": ignored},
    }
    vicinal.sweep(scenario, lockstep=lockstep, jobs=1, library="pyarrow")
    assert ("seed=0: the run has passed stopping.max_rounds = 5" in caplog.text) == (not ignored)


def test_unused_weights_are_no_notice_for_a_users_function():
    graph = nx.Graph([("a", "b", {"weight": 2.0})])
    assert "unused-input" not in [
        notice.name for notice in vicinal.run(graph, send_point, lockstep=True).notices
    ]


def test_a_floor_is_not_advised_where_it_is_refused():
    checks = vicinal.run("bundles-12", lockstep=True, plot=False).checks
    (sale,) = (check for check in checks if check.name == "negative share")
    assert "floor" not in sale.statement
