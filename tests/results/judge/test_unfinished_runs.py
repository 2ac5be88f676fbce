"""``open_run`` opens what a failed, killed or running run has recorded."""

import asyncio
import json
import pickle
import shutil
import traceback
from pathlib import Path

import pytest

import vicinal
from vicinal._cli.entry_point import main

EDGES = [("a", (1, 2))]


def diverge(config):
    for step in range(50):
        yield vicinal.Say(step, record={"count": step})
        if step == 30:
            raise ValueError("diverged")


async def diverge_later(node):
    for step in range(3):
        node.record(count=step)
        await asyncio.sleep(0.1)
    raise ValueError("diverged")


def fail(agent=diverge, **options):
    with pytest.raises(vicinal.RunFailed) as caught:
        vicinal.run(EDGES, agent, **(options or {"lockstep": True}))
    return caught.value


def read_files(folder):
    return {path: path.read_bytes() for path in Path(folder).rglob("*") if path.is_file()}


@pytest.mark.extended("starts real processes", only=["processes"])
@pytest.mark.parametrize(
    ("agent", "mode", "last"),
    [
        pytest.param(diverge, {"lockstep": True}, 29, id="lockstep"),
        pytest.param(diverge, {"virtual": True}, 29, id="virtual"),
        pytest.param(diverge_later, {"virtual": True}, 2, id="async"),
        pytest.param(diverge, {"hosts": 1}, None, id="processes", marks=pytest.mark.processes),
    ],
)
def test_the_error_names_a_folder_that_opens_with_the_record(agent, mode, last, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))  # a dependency also installs `tests`
    error = fail(agent, **mode)
    assert error.run_dir in "".join(traceback.format_exception(error))
    before = read_files(error.run_dir)
    result = vicinal.open_run(error.run_dir)
    assert not result
    assert result.verdict.startswith("unfinished, because the run failed: ")
    assert 'raise ValueError("diverged")' in result.report()
    assert [(check.name, check.verdict) for check in result.checks] == [("finished", "fail")]
    record = result.to_frame("pandas", of="record")
    if last is not None:  # a host that fails may not have sent its last rows
        assert set(record["agent"]) == set(EDGES[0])
        assert record["value"].max() >= last
    assert read_files(error.run_dir) == before


def test_it_has_no_outcome_and_says_what_it_has(capsys):
    result = vicinal.open_run(fail().run_dir)
    for name in ("values", "sent_messages", "present"):
        with pytest.raises(AttributeError, match=r'unfinished run .* to_frame\(of="record"\)'):
            getattr(result, name)
    for export in (result.to_frame, result.to_csv):
        with pytest.raises(vicinal.UserError, match='use of="record"'):
            export()
    assert result.to_csv(of="record").startswith("agent,")
    assert result.to_frame("pandas", of="record", start=True)["round"].min() == -1
    assert "unfinished" in repr(result)
    assert "diverged" in result._repr_html_()
    assert "values" not in dir(result)
    assert json.loads(json.dumps(result.as_dict()))["kept_promise"] is False
    assert pickle.loads(pickle.dumps(result)).verdict == result.verdict
    assert main(["show", result.run_dir]) == 2
    assert "diverged" in capsys.readouterr().err


def test_a_run_that_is_in_progress_or_was_killed_opens_even_before_its_first_chunk(tmp_path):
    def copy_folder(config):
        yield vicinal.Say(None)
        shutil.copytree(tmp_path / "run", tmp_path / "killed", dirs_exist_ok=True)

    assert vicinal.run(EDGES, copy_folder, lockstep=True, out=tmp_path / "run").passed
    result = vicinal.open_run(tmp_path / "killed")
    assert result.verdict == "unfinished, because the run is in progress or was killed"
    assert (result.passed, result.rounds, len(result.to_frame("pandas", of="record"))) == (False, 0, 0)


def test_it_knows_who_was_present_in_the_recorded_rounds():
    links = {"churn": {"leave": 1, "rejoin": 1}}
    present = vicinal.open_run(fail(links=links, lockstep=True).run_dir).present
    assert present[:30] == [set(EDGES[0]), set()] * 15


@pytest.mark.extended("draws a figure")
def test_its_figure_and_its_page_show_the_record(tmp_path):
    result = vicinal.open_run(fail().run_dir)
    assert result.plot("count").axes[0].lines[0].get_ydata().max() >= 29
    result.save_page(tmp_path / "page.html")
    assert "diverged" in (tmp_path / "page.html").read_text("utf-8")


def test_a_folder_that_is_no_run_is_refused(tmp_path):
    with pytest.raises(vicinal.UserError, match="not a run directory"):
        vicinal.open_run(tmp_path)
