"""The names, results and quantities of runs that are opened for a figure, finished or not."""

import json
import shutil
from dataclasses import replace

import numpy as np
import pytest

from tests.show.built_runs import VALUES, build_run, load
from vicinal._show.figures.plotted_run import build_placeholder_result, open_runs
from vicinal.errors import UserError


@pytest.fixture
def unfinished(runs, tmp_path):
    return shutil.copytree(runs["counted"], tmp_path / "run", ignore=shutil.ignore_patterns("result.json"))


def test_runs_get_the_shortest_names_that_tell_them_apart(runs, tmp_path):
    named = runs["counted"]
    generated = json.loads((named / "meta.json").read_text())["run"]
    unnamed = shutil.copytree(named, tmp_path / generated)
    for directories, labels in [
        ([named], ["counted"]),
        ([unnamed], ["consensus-tree-path-31"]),
        ([unnamed, named, named], [generated, "counted", str(named)]),
    ]:
        assert [run.label for run in open_runs(directories)] == labels


@pytest.mark.parametrize("mode", ["lockstep", "virtual", "processes"])
def test_an_unfinished_run_counts_as_failed_and_keeps_its_mode(unfinished, mode):
    meta = json.loads((unfinished / "meta.json").read_text())
    meta["settings"] |= {"lockstep": mode == "lockstep", "virtual": mode == "virtual"}
    (unfinished / "meta.json").write_text(json.dumps(meta))
    [run] = open_runs([unfinished])
    assert (run.ended, run.ending, run.result.mode) == (False, "failed", mode)


def test_a_run_without_a_usable_record_is_refused_with_the_cause(unfinished):
    (unfinished / "telemetry.parquet").unlink()
    for file, content, cause in [
        ("events.jsonl", "", "interrupted"),
        ("failed.json", '{"error": "a00 said nothing"}', "a00 said nothing"),
        ("telemetry.parquet", "PAR1", "damaged"),
        ("deviation.json", "{}", "vicinal deviate"),
    ]:
        (unfinished / file).write_text(content)
        with pytest.raises(UserError, match=cause):
            open_runs([unfinished])


def test_an_unfinished_run_lasts_until_its_last_recorded_round_and_epoch():
    record = build_run().record
    result = build_placeholder_result("run", "virtual", replace(record, epoch=np.arange(9) // 3), load())
    assert (result.rounds, result.components[0].epoch) == (10, 2)


@pytest.mark.parametrize(
    ("kind", "names", "with_target"),
    [
        ("mechanism", ["allocation", "aim"], ["allocation"]),
        ("mechanism", ["aim"], []),
        ("function", ["aim", "allocation"], []),
    ],
)
def test_an_unfinished_run_offers_what_it_recorded_with_the_mechanisms_target_first(kind, names, with_target):
    run = replace(build_run(recorded=dict.fromkeys(names, VALUES), loaded=load(kind)), ended=False)
    assert [quantity.name for quantity in run.quantities] == names
    assert [quantity.name for quantity in run.quantities if quantity.targets] == with_target
    assert run.quantities[0].values == {"a": [1], "b": [-4], "c": [3]}
