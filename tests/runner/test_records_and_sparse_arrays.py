"""Classes of attrs travel as dataclasses do, and SciPy's sparse arrays as themselves."""

import subprocess
import sys
from math import nan
from pathlib import Path

import numpy as np
import pytest

import vicinal
from tests.runner.test_every_door import give_back, pass_through_async, pass_through_rounds
from vicinal.node._user_code.classes import find_name
from vicinal.node._values.decoder import decode
from vicinal.node._values.encoder import encode
from vicinal.node._values.instances import UnreadableInstance

attrs = pytest.importorskip("attrs")
sparse = pytest.importorskip("scipy.sparse")

PAIR = [(0, 1)]
DENSE = np.array([[0.0, 1.5, 0.0], [2.0, 0.0, -3.0]])
LAYOUTS = ["csr", "csc", "bsr", "coo", "dia", "lil", "dok"]
ARRAYS = [getattr(sparse, f"{layout}_{kind}")(DENSE) for layout in LAYOUTS for kind in ("array", "matrix")]
ARRAYS += [sparse.coo_array(np.array([0, 2], "i1")), sparse.csr_array(DENSE * 1j), sparse.csr_array((2, 2))]


@attrs.frozen(cache_hash=True)
class Candidate:
    name: str
    cents: int = attrs.field(default=0, converter=lambda euros: 100 * euros)


@attrs.define(slots=False)
class Ballot:
    _voter: str
    ranks: list = attrs.Factory(list)

    def __attrs_post_init__(self):
        self.length = len(self.ranks)


@attrs.frozen(slots=False, cache_hash=True)
class Term:
    leader: str


RECORDS = [Ballot("ann", [Candidate("bob", 2)]), {Candidate("bob"): {Term("ann")}}]


def list_copies(value, folder, *, in_processes=False):
    inputs = {"private": {0: value, 1: value}, "rules": {"x": value}}
    rounds = vicinal.run(PAIR, pass_through_rounds, **inputs, lockstep=not in_processes, out=folder)
    later = vicinal.run(PAIR, pass_through_async, **inputs, virtual=not in_processes, out=False)
    assert rounds.notices == later.notices == []
    return [*rounds.values[0], vicinal.open_run(folder).values[1][0], later.values[0], later.states[1]["x"]]


@pytest.mark.extended("real processes", only=["True"])
@pytest.mark.parametrize("in_processes", [False, pytest.param(True, marks=pytest.mark.processes)])
def test_both_come_back_through_every_door(in_processes, tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))
    for records, arrays in list_copies([RECORDS, ARRAYS], tmp_path / "run", in_processes=in_processes):
        assert records == RECORDS
        assert (records[0].length, records[0].ranks[0].cents) == (1, 200)
        for copy, array in zip(arrays, ARRAYS, strict=True):
            assert (type(copy), copy.dtype) == (type(array), array.dtype)
            np.testing.assert_array_equal(copy.toarray(), array.toarray(), strict=True)


def test_an_older_instance_gets_the_defaults_of_new_fields():
    assert decode(("vicinal:object", find_name(Ballot), {"_voter": "ann"})) == Ballot("ann")
    assert decode(("vicinal:object", find_name(Candidate), {"name": "bob"})) == Candidate("bob")


@pytest.mark.parametrize(
    ("value", "right", "wrong"),
    [
        (Candidate("bob", 1), Candidate("bob", 1), Candidate("bob", 2)),
        (sparse.csr_array(DENSE), DENSE, 2 * DENSE),
        (sparse.csr_array(DENSE), sparse.coo_array(DENSE), sparse.coo_array(-DENSE)),
        (sparse.eye_array(400, format="csr"), sparse.eye_array(400), sparse.eye_array(400, k=1)),
    ],
    ids=["attrs", "dense", "sparse", "large"],
)
def test_both_can_be_expected(value, right, wrong):
    options = {"private": {0: value, 1: value}, "lockstep": True, "out": False}
    assert vicinal.run(PAIR, give_back, expected={0: right, 1: right}, **options).passed
    assert not vicinal.run(PAIR, give_back, expected={0: right, 1: wrong}, **options).passed


def test_a_large_sparse_array_never_becomes_dense():
    value = sparse.coo_array(([1.5], ([7], [9])), shape=(10**6, 10**6))
    result = vicinal.run(PAIR, give_back, private={0: value, 1: value}, lockstep=True, out=False)
    assert result.values[0].todok()[7, 9] == 1.5


@pytest.mark.parametrize("agent", [pass_through_rounds, give_back])
def test_nan_in_a_sparse_array_is_no_gap(agent):
    value = sparse.csr_array([[nan]])
    with pytest.raises(vicinal.RunFailed, match="NaN"):
        vicinal.run(PAIR, agent, private={0: value, 1: value}, rules={"x": 0}, lockstep=True, out=False)


def test_a_position_outside_the_shape_is_refused():
    content = ((1, 1), np.ones(1), np.array([5]), np.array([0, 1]))
    with pytest.raises(UnreadableInstance, match="csr_array"):
        decode(("vicinal:object", "scipy.csr_array", encode(content)))


@pytest.mark.extended("starts a process")
def test_other_values_import_neither_library():
    code = (
        "import sys, collections; from vicinal.node._values.encoder import copy_value; "
        "copy_value(collections.deque([{1}])); print({'attr', 'scipy', 'pandas', 'pyarrow'} & {*sys.modules})"
    )
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "set()\n"
