"""Test that a notice about a result reaches every place that shows the result."""

import pytest

import vicinal
from tests.runner import notice_sources
from vicinal._show.page.run_follower import RunFollower
from vicinal._show.page.scene import read_scene
from vicinal._studies.sweep.running.cell import NOTICES_KEY
from vicinal._studies.sweep.storing.row_notices import repeat_run_notices

PATH = [("a", "b"), ("b", "c")]
PRIVATE = {"a": 1.0, "b": 2.0, "c": 3.0}
SPLIT_VOTE = {
    "topology": {"generator": "path", "agents": 5},
    "mechanism.rounds": 20,
    "mechanism.rule": "steady",
    "faults.event": [{"kind": "leave", "at": 0.01, "agents": ["a02"]}],
}


def function(name):
    return {"agent": f"{notice_sources.__name__}:{name}"}


# Name -> the source, the mechanism, further arguments, and words of the notice.
SCENARIOS = {
    "left-out": (PATH, function("record_text"), {"expected": 1.0}, "record['mood'] was left out"),
    "not-finite": (PATH, function("diverge"), {"expected": 1.0}, "record['loss'] ends as NaN"),
    "sample": (
        PATH,
        function("stay"),
        {"private": {i: {"x": 1.0} for i in "abc"}, "expected": 1.0, "overrides": {"record.agents": 2}},
        "record.agents",
    ),
    "start": (
        PATH,
        function("return_input"),
        {"private": PRIVATE, "expected": 2.0, "overrides": {"stopping.scale": 1e7}},
        "stopping.scale",
    ),
    "split": (
        [("a", "b"), ("b", "c"), ("c", "d"), ("d", "e")],
        notice_sources.Keep,
        {
            "private": dict.fromkeys("abcde", 1.0),
            "overrides": {"faults.event": [{"kind": "leave", "at": 0.0, "agents": ["c"]}]},
        },
        "ended in 2 components",
    ),
    "split-vote": ("apex-voting-31", None, {"overrides": SPLIT_VOTE}, "ended in 2 components"),
}


def open_page(run):
    follower = RunFollower(read_scene(run))
    follower.open()
    return follower.status_to_json()["verdict"]


@pytest.fixture
def logged(caplog):
    def logged(call, *arguments, **keywords):
        caplog.clear()
        call(*arguments, **keywords)
        return list(caplog.messages)

    return logged


@pytest.mark.extended(but=["split"])
@pytest.mark.parametrize("name", SCENARIOS)
def test_run_sweep_compare_and_page_give_the_same_notices(tmp_path, logged, name):
    source, mechanism, arguments, words = SCENARIOS[name]
    result = vicinal.run(source, agent=mechanism, virtual=True, plot=False, out=tmp_path / "run", **arguments)
    loaded = vicinal.topologies.load_scenario(tmp_path / "run/resolved.json")
    about_result = [x for x in result.notices if not x.startswith("not checked")]
    assert any(words in notice for notice in about_result)

    sweep = {"agent": mechanism, "seeds": [loaded.spec.seed], "out": tmp_path / "sweep", "jobs": 1}
    shown = {
        "sweep": logged(vicinal.sweep, source, **sweep, **arguments),
        "reused sweep": logged(vicinal.sweep, source, **sweep, resume=True, **arguments),
        "page": open_page(tmp_path / "run")["notices"],
    }
    if not isinstance(mechanism, dict):  # `compare` takes no protocol function
        compared = [mechanism or loaded.spec.mechanism.name]
        shown["compare"] = logged(vicinal.compare, source, compared, **arguments)
    for place, lines in shown.items():
        lines = [line for line in lines if "not checked" not in line]
        assert len(lines) == len(about_result), place
        assert all(any(line.endswith(notice) for line in lines) for notice in about_result), place


@pytest.mark.extended("two searches for lies")
def test_a_sweep_says_what_its_gain_leaves_out_even_if_it_is_repeated_without_the_gain(tmp_path, logged):
    private = {agent: {"value": value, "role": "normal"} for agent, value in PRIVATE.items()}
    options = {"agent": notice_sources.Priority, "private": private, "lockstep": True, "jobs": 1}
    for more in ({"gain": True}, {"sent": True}):
        lines = logged(vicinal.sweep, PATH, out=tmp_path, resume=True, **options, **more)
        assert sum("did not vary role" in line for line in lines) == 1


def test_a_row_with_nan_stays_a_row_and_names_the_number(tmp_path, caplog):
    options = {"agent": notice_sources.Priceless, "private": PRIVATE, "lockstep": True}
    (row,) = vicinal.sweep(PATH, out=tmp_path / "sweep", jobs=1, library="pyarrow", **options).to_pylist()
    assert (row["error"], row["regret"], row["agents"]) == (None, None, 3)
    assert "in 1 of 1 run: the result has regret = nan" in caplog.text
    assert NOTICES_KEY not in row
    with pytest.raises(vicinal.RunFailed, match="regret = nan"):
        vicinal.run(PATH, out=tmp_path / "run", **options)


def test_many_alike_notices_are_counted_and_hide_no_other(tmp_path):
    rows = [{NOTICES_KEY: [f"the network ended in {k // 2} components"]} for k in range(14)]
    given = []
    repeat_run_notices([*rows, {NOTICES_KEY: ["a tie"]}], [], tmp_path, given.append)
    assert given == [
        *(f"in 2 of 15 runs: the network ended in {k} components" for k in range(5)),
        f"{tmp_path / 'cells.jsonl'} holds 2 further notices of that kind",
        "in 1 of 15 runs: a tie",
    ]


def test_a_notice_from_loading_is_given_once(tmp_path, logged):
    islands = [("a", "b"), ("c", "d")]
    lines = logged(vicinal.sweep, islands, agent=function("diverge"), lockstep=True, out=tmp_path, jobs=1)
    assert sum("2 islands" in line for line in lines) == 1
