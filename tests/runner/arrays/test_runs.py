"""Arrays in the inputs and results of single runs."""

import gc
import json
import pickle
import shutil
import subprocess
import sys
import tempfile

import numpy as np
import pytest

import vicinal
from tests.runner.arrays.problems import PAIR, assert_answer, import_agents, pair_problem, write_scenario
from vicinal.errors import RunFailed, UserError
from vicinal.runner.testing import assert_same_in_all_modes
from vicinal.topologies import ScenarioError, load_scenario


def run(function, **arguments):
    defaults = {"lockstep": True, "plot": False}
    return vicinal.run(PAIR, function, **defaults | arguments)


@pytest.mark.processes
def test_every_mode_returns_the_same_arrays():
    problem = pair_problem()
    result = assert_same_in_all_modes(
        PAIR,
        agent=import_agents().add_neighbours,
        expected="arrays:answer_for_a_pair",
        **problem,
    )
    assert_answer(result.values, problem)
    assert (result.passed, result.error) == (True, 0.0)
    both = np.array(list(result.values.values()), float)
    assert (result.mean, result.spread) == pytest.approx((both.mean(), np.ptp(both, axis=0).max()))


def test_arrays_keep_their_type_and_shape_in_a_run_that_was_moved(tmp_path):
    arrays = [np.arange(6).astype(kind).reshape(2, 3).T for kind in ("?", "u1", ">i4", "i8", "f2", "f8")]
    arrays += [np.array(1.5), np.empty((0, 3)), np.arange(2000.0)[::-1]]
    result = run(import_agents().echo, private={"a": {"deep": (arrays, "text")}, "b": 1}, out="first")
    shutil.move("first", "moved")
    for values in (
        result.values,
        vicinal.open_run("moved").values,
        pickle.loads(pickle.dumps(result)).values,
    ):
        for returned, array in zip(values["a"]["private"]["deep"][0], arrays, strict=True):
            np.testing.assert_array_equal(returned, array.astype(array.dtype.newbyteorder("=")), strict=True)
    assert len(list(tmp_path.glob("moved/arrays/*.npy"))) == len(arrays)
    assert "1999" not in json.dumps(result.as_dict()["values"])
    assert "float64 array of shape (2000,)" in result.to_csv()


@pytest.mark.extended(but=["loaded"])
@pytest.mark.parametrize("way", ["call", "section", "file", "loaded"])
def test_arrays_are_kept_wherever_the_agent_is_named(way, tmp_path):
    problem = pair_problem(4)
    section = {"agent": "arrays:add_neighbours", "rules": problem["rules"]}
    path = write_scenario(tmp_path, problem)
    source, arguments = {
        "call": (PAIR, {"agent": import_agents().add_neighbours, **problem}),
        "section": ({"topology": {"edges": PAIR}, "mechanism": section}, {"private": problem["private"]}),
        "file": (path, {"private": problem["private"]}),
        "loaded": (load_scenario(path), {"seed": 1}),
    }[way]
    assert_answer(vicinal.run(source, lockstep=True, plot=False, **arguments).values, problem)


def test_a_local_function_gives_the_expected_arrays():
    problem = pair_problem(2000)
    result = run(import_agents().add_neighbours, expected=lambda inputs: inputs["a"]["rows"], **problem)
    largest = max(np.abs(x - problem["private"]["a"]["rows"]).max() for x in result.values.values())
    assert result.error * result.error_scale == pytest.approx(largest)
    assert not result.passed


def test_a_restarted_agent_gets_its_original_arrays():
    problem = pair_problem(rounds=50)
    crash = {"recovery.restart": True, "faults.event": [{"kind": "crash", "agents": ["a"], "at": 0.01}]}
    result = run(import_agents().add_neighbours, lockstep=False, virtual=True, overrides=crash, **problem)
    assert result.restarts
    assert_answer(result.values, problem)


def test_a_scenario_keeps_a_copy_of_its_files_for_as_long_as_it_exists(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    problem = pair_problem()
    path = write_scenario(tmp_path, problem)
    loaded = load_scenario(path)
    np.save("offset.npy", problem["rules"]["offset"] + 1)
    assert load_scenario(path).hash != loaded.hash
    result = vicinal.run(loaded, lockstep=True)
    assert list(tmp_path.glob("vicinal-*.npy"))
    del loaded
    gc.collect()
    assert not list(tmp_path.glob("vicinal-*.npy"))
    assert_answer(result.values, problem)


@pytest.mark.parametrize(
    ("spoil", "message"),
    [
        (lambda path: path.unlink(), "No such file"),
        (lambda path: path.write_bytes(path.read_bytes()[:-30]), "cannot be read"),
        (lambda path: path.write_bytes(pickle.dumps([1])), "another format"),
        (lambda path: np.savez(path, rows=np.array([{}])), "entry 'rows'.*pickled objects"),
        (lambda path: np.savez(path, names=["x"]), "entry 'names': got an array of <U1"),
    ],
)
def test_a_file_that_cannot_be_used_is_named(spoil, message, tmp_path):
    path = write_scenario(tmp_path, pair_problem(4))
    spoil(tmp_path / "b.npz")
    with pytest.raises(ScenarioError, match=rf"environment\.values\.b: .*b\.npz.*{message}"):
        load_scenario(path)


def test_an_argument_that_cannot_be_kept_is_named():
    with pytest.raises(ScenarioError, match=r"b\.x\[1\]: got a value of type object.*private="):
        run(import_agents().echo, private={"a": 0, "b": {"x": [0, object()]}})


@pytest.mark.parametrize("array", [np.array([None]), np.ma.masked_equal([1, 2], 1)])
def test_an_array_that_no_file_holds_arrives_too(array):
    assert repr(run(import_agents().echo, private={"a": 0, "b": array}).values["b"]["private"]) == repr(array)


def test_one_file_can_hold_the_inputs_of_all_agents_but_one_array_cannot(tmp_path):
    np.savez_compressed("all.npz", a=np.zeros(2), b=np.arange(3))
    result = run(import_agents().echo, private={"array_file": tmp_path / "all.npz"})
    assert result.values["b"]["private"].tolist() == [0, 1, 2]
    with pytest.raises(ScenarioError, match=r"got one array.*per agent"):
        run(import_agents().echo, private=np.eye(2))


@pytest.mark.parametrize("shape", [(), (2, 3)])
def test_a_tensor_becomes_an_array(shape):
    array = np.ones(shape, np.float32)
    members = {"__dlpack__": None, "shape": shape, "ndim": len(shape), "detach": lambda self: array}
    result = run(import_agents().echo, private={"a": type("Tensor", (), members)(), "b": 0})
    np.testing.assert_array_equal(result.values["a"]["private"], array, strict=True)


def test_a_returned_array_must_be_finite():
    with pytest.raises(RunFailed, match=r"return value: got an array with NaN.*from echo"):
        run(import_agents().echo, private={"a": 0, "b": np.array([np.nan])})


def test_a_long_list_that_is_returned_gets_the_advice_to_use_an_array():
    result = run(import_agents().echo, private={"a": [False] * 100_001, "b": 0})
    assert any("return NumPy arrays" in notice for notice in result.notices)
    assert not run(import_agents().echo, private={"a": np.zeros(100_001, bool), "b": 0}).notices


def test_lists_too_large_for_a_process_are_refused(monkeypatch):
    monkeypatch.setattr("vicinal.runner._launch.hosts.input_size.MAX_INPUT_BYTES", 3000)
    with pytest.raises(UserError, match=r"agent b take .*stay arrays"):
        run(import_agents().echo, private={"a": 0, "b": [0] * 1000}, lockstep=False)


@pytest.mark.processes
@pytest.mark.extended("a large instance")
def test_a_process_can_return_a_large_model():
    problem = {"private": {"a": 900_000, "b": 1}, "rules": {"value": 1 / 3}}
    result = run(import_agents().fill, lockstep=False, **problem)
    np.testing.assert_array_equal(result.values["a"], np.full(900_000, 1 / 3), strict=True)


@pytest.mark.processes
@pytest.mark.extended("a large instance")
def test_an_estimate_above_the_default_size_of_a_packet_reaches_the_recorder():
    ones = np.ones(1_100_000)
    options = {"expected": ones, "lockstep": False, "overrides": {"mechanism.max_message_mib": 9}}
    result = run(import_agents().record_private, private={"a": ones, "b": ones}, **options)
    assert result.to_frame("pyarrow", of="record")["value"].to_pylist() == [1.0, 1.0]


FORKING_PROGRAM = """
import multiprocessing, numpy as np
from vicinal.node._arrays.array_file import ArrayFile
kept = [ArrayFile.on_disk(np.ones(5000))]
fork = multiprocessing.get_context("fork")
child = fork.Process(target=lambda: kept.append(ArrayFile.on_disk(np.ones(6000))))
child.start()
child.join()
assert (child.exitcode, kept[0].read().sum()) == (0, 5000)
"""


@pytest.mark.processes
def test_a_process_and_its_forked_child_each_remove_their_own_temporary_files(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    subprocess.run([sys.executable, "-c", FORKING_PROGRAM], check=True)
    assert not list(tmp_path.glob("*.npy"))


@pytest.mark.parametrize(
    "spoil", [lambda data: data * 2, lambda data: data.replace(b"\n", b"\r\n")], ids=["appended", "line ends"]
)
def test_a_file_that_is_longer_than_its_array_is_refused(spoil, tmp_path):
    path = write_scenario(tmp_path, pair_problem(4))
    file = tmp_path / "offset.npy"
    file.write_bytes(spoil(file.read_bytes()))
    with pytest.raises(ScenarioError, match=r"offset\.npy.*damaged, or holds several arrays"):
        load_scenario(path)


def test_a_mechanisms_configuration_has_no_field_of_a_function():
    config = next(iter(load_scenario("consensus-ratio-er-31").parts("run").values()))
    assert [key for key in config.as_dict() if key.startswith("_")] == []
