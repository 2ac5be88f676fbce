"""Test sweeps whose code writes a log, cache or checkpoint in an included folder."""

from pathlib import Path

import pyarrow.parquet as pq
import pytest

import vicinal
from tests.deploy.dask.conftest import cluster, url  # noqa: F401
from tests.studies.sweep.edited_study import MODULE, after_rows, study, sweep, write  # noqa: F401
from vicinal.errors import UserError

pytestmark = pytest.mark.usefixtures("study")

LOG = 'with OUTPUT.open("a") as log: log.write("x")'
WRITERS = {
    "log": LOG,
    "checkpoint that starts out equal": 'OUTPUT.write_text("x" * config.seed); os.utime(OUTPUT, (1, 1))',
    "database": 'db = sqlite3.connect(OUTPUT); db.execute(f"pragma user_version={config.seed}"); db.close()',
    "removed checkpoint": "OUTPUT.unlink(missing_ok=True)",
    "cache for each seed": 'OUTPUT.with_suffix(f".{config.seed}").touch()',
}


def make_agents_execute(statement, folder="HERE"):
    Path("extras/output").touch()
    module = MODULE.replace("VERSION", "0").replace("    x = config", f"    {statement}\n    x = config")
    Path("edited_mean.py").write_text(
        f'{module}\nimport os, sqlite3\nOUTPUT = Path({folder}, "extras/output")'
    )


def list_errors(grid=None, seeds=2, **options):
    return [row["error"] for row in sweep(grid, seeds, **options)]


@pytest.mark.extended(but=["removed checkpoint"])
@pytest.mark.parametrize("kind", WRITERS)
def test_a_sweep_whose_code_writes_an_included_file_finishes_with_one_notice(kind, caplog):
    make_agents_execute(WRITERS[kind])
    assert list_errors() == [None, None]
    notice = (
        "output.0, output.1 appeared" if "cache" in kind else "extras/output changed during the first run"
    )
    assert caplog.text.count(notice) == 1


@pytest.mark.extended(only=["gain.txt"])
@pytest.mark.parametrize("name", ["gain.txt", "edited_helper.py"])
def test_an_edit_beside_the_output_still_stops_the_sweep(name):
    make_agents_execute(LOG)
    with after_rows(1, lambda: write(name, 1)), pytest.raises(UserError, match=f"{name} changed during"):
        list_errors()


def test_the_table_of_a_sweep_that_an_edit_has_stopped_applies_strict_notices():
    make_agents_execute("import enum; yield Say(enum.IntEnum('E', 'A').A); return 1")
    with after_rows(1, lambda: write("gain.txt", 1)), pytest.raises(UserError, match="changed during"):
        sweep(None, 2, overrides={"notices.strict": True, "mechanism.expected": 1})
    (table,) = Path().rglob("sweep.parquet")
    (row,) = pq.read_table(table).to_pylist()
    assert (row["kept"], row["verdict"]) == (False, "notices.strict forbids changed-types")


def test_a_module_is_never_taken_for_output():
    make_agents_execute('(HERE / "edited_helper.py").write_text("GAIN = 2")')
    with pytest.raises(UserError, match=r"edited_helper\.py changed during"):
        list_errors()


def test_a_file_that_is_first_written_in_a_later_run_stops_the_sweep():
    make_agents_execute('if config.seed: OUTPUT.write_text("x")')
    with pytest.raises(UserError, match=r"output changed during the sweep.*keep it out of include"):
        list_errors()


def test_an_expected_answer_may_write_an_included_file():
    def expected(inputs):
        Path("extras/0.txt").write_text("cached")
        return 0.0

    assert len(vicinal.run("study.toml", expected=expected, lockstep=True).values) == 5


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_several_jobs_may_write_an_included_log():
    make_agents_execute(LOG)
    assert list_errors(seeds=4, jobs=2) == [None] * 4


@pytest.mark.processes
@pytest.mark.extended("starts a process on each of three Dask workers")
@pytest.mark.parametrize("on_shared_disk", [False, True])
def test_dask_workers_may_write_an_included_log(on_shared_disk, url, caplog):  # noqa: F811
    make_agents_execute(LOG, repr(str(Path.cwd())) if on_shared_disk else "HERE")
    assert list_errors(seeds=5, workers=url) == [None] * 5
    assert ("changed during the first run" in caplog.text) == on_shared_disk
