"""Test that a run of directory format 3 keeps the draws of ``links`` with which it was made."""

import json

import pytest

from tests.released.stored import copy_stored, run_python
from vicinal._results.record.journal.run_trace import RunTrace
from vicinal._results.record.run_files.stored_code import load_for_display

LOSSY = "f244ea45/runs/lossy"  # it has random losses, delays and switches


@pytest.mark.extended("starts another Python")
def test_check_repeats_the_run(tmp_path):
    copy_stored(LOSSY, tmp_path / "run")
    output = run_python("-m", "vicinal", "check", "run", "--json", folder=tmp_path)
    assert [line["verdict"] for line in json.loads(output)["lines"] if line["name"] == "replay"] == ["pass"]


def test_the_page_switches_off_the_edges_on_which_nothing_was_sent(tmp_path):
    directory = copy_stored(LOSSY, tmp_path / "run")
    loaded = load_for_display(directory)
    events = RunTrace.read(directory, loaded, with_absent_edges=True).events
    sent = {(x[0], j, x[2]) for x in events if x[3] == "send" for j in x[4]}
    down = {(x[0], j, x[2]) for x in events if x[3] == "absent" for j in x[4]}
    broadcasts = {(sender, round_) for sender, _, round_ in sent}
    links = {(i, j, round_) for i, round_ in broadcasts for j in loaded.graph.predecessors(i)}
    assert links - sent == down & links != set()
