"""``vicinal check`` and ``open_run`` on runs with kept arrays."""

import json

import numpy as np
import pytest

import vicinal
from tests.runner.arrays.problems import assert_answer, pair_problem, write_scenario
from vicinal._cli.entry_point import main
from vicinal.errors import UserError
from vicinal.node._arrays.array_file import ArrayFile
from vicinal.node._user_code.modules import bundle
from vicinal.topologies import ScenarioError, load_scenario

PROBLEM = pair_problem(2000)
PROBLEM["rules"]["offset"] = PROBLEM["rules"]["offset"].astype(float)


@pytest.fixture
def run(tmp_path):
    vicinal.run(write_scenario(tmp_path, PROBLEM, 'include = ["arrays"]'), lockstep=True, out="first")
    for path in tmp_path.glob("*.np[yz]"):
        path.unlink()
    return (tmp_path / "first").rename(tmp_path / "moved")


def returned_file(run):
    return json.loads((run / "result.json").read_text())["values"]["b"]["array_file"]


def test_a_stored_run_can_be_checked_and_repeated(run):
    assert main(["check", str(run)]) == 0
    loaded = load_scenario(run / "resolved.json")
    assert list(loaded._bundle.contents) == ["arrays/__init__.py"]
    assert_answer(vicinal.run(loaded, lockstep=True).values, PROBLEM)


@pytest.mark.extended(only=["truncated", "reshaped"])
@pytest.mark.parametrize(
    "spoil",
    [
        lambda path: path.unlink(),
        lambda path: path.write_bytes(path.read_bytes()[:50]),
        lambda path: np.save(path, np.load(path)[::-1]),
        lambda path: np.save(path, np.load(path).reshape(2, -1)),
        lambda path: np.save(path, np.array([{}])),
    ],
    ids=["missing", "truncated", "altered", "reshaped", "pickle"],
)
def test_a_spoilt_file_is_named(spoil, run, capsys):
    spoil(run / returned_file(run))
    with pytest.raises(UserError, match=returned_file(run)):
        _ = vicinal.open_run(run).values
    assert main(["check", str(run)]) == 2
    assert returned_file(run) in capsys.readouterr().err
    shard = str(ArrayFile.in_memory(PROBLEM["private"]["a"]["rows"]))
    spoil(run / shard)
    for options in ([], ["--no-code"]):
        assert main(["check", str(run), *options]) == 2
        assert shard in capsys.readouterr().err


@pytest.mark.parametrize(("change", "code"), [(1e-13, 0), (1e-6, 1)])
def test_the_replay_compares_arrays_within_its_tolerance(change, code, run, capsys):
    name = returned_file(run)
    array = np.load(run / name)
    array[1234] += change
    changed = ArrayFile.in_memory(array)
    changed.save(run)
    for path in (run / "result.json", run / "accounts.jsonl"):
        path.write_text(path.read_text().replace(name, changed))
    assert main(["check", str(run)]) == code
    assert ("value[1234]" in capsys.readouterr().out) == bool(code)


def test_altering_the_input_of_one_run_changes_no_other_run(tmp_path):
    problem = pair_problem()
    loaded = load_scenario(write_scenario(tmp_path, problem))
    for out in ("first", "second"):
        vicinal.run(loaded, lockstep=True, out=out)
    name = str(ArrayFile.in_memory(problem["rules"]["offset"]))
    np.save(tmp_path / "first" / name, problem["rules"]["offset"] + 1)
    assert (main(["check", "first"]), main(["check", "second"])) == (2, 0)


def test_the_advice_on_a_file_too_large_for_include_names_the_key(tmp_path, monkeypatch):
    monkeypatch.setattr(bundle, "_MAX_DATA_BYTES", 100)
    (tmp_path / "reader.py").write_text("def read(config):\n    yield open('a.npz')\n")
    path = write_scenario(tmp_path, PROBLEM)
    (notice,) = load_scenario(path, "mechanism.agent=reader:read").notes
    assert "mechanism.agent" in notice
    assert "add include" not in notice
    with pytest.raises(ScenarioError, match=r"mechanism\.agent"):
        load_scenario(path, 'include=["a.npz"]')
