"""Test that a damaged run is not read as another one, and that harmless changes keep working."""

import json
import shutil

import pyarrow.parquet as pq
import pytest

import vicinal
from tests.runner import notice_sources
from vicinal._cli.entry_point import main
from vicinal._results.record.measurements.costs import read_total_costs
from vicinal.runner._check.run_checks import verify_run_directory

PROBLEM = {
    "source": [("a", "b")],
    "agent": notice_sources.decay,
    "private": {"a": {"pace": 0.5, "seconds": 0.01}, "b": {"pace": 0.3, "seconds": 0.02}},
    "expected": 0.0,
}


@pytest.fixture(scope="module")
def originals(tmp_path_factory):
    """Two runs of the same problem, and a sweep."""
    folder = tmp_path_factory.mktemp("originals")
    for name in ("run", "other"):
        vicinal.run(**PROBLEM, virtual=True, plot=False, out=folder / name)
    vicinal.sweep(**PROBLEM, lockstep=True, jobs=1, out=folder / "sweep")
    return folder


@pytest.fixture
def run(originals, tmp_path):
    return shutil.copytree(originals / "run", tmp_path / "run")


def edit_json(path, **entries):
    path.write_text(json.dumps(json.loads(path.read_text()) | entries))


def check_stored_result(run):
    (line,) = (line for line in verify_run_directory(run).lines if line.name == "stored-result")
    return line


def read_record(run):
    return vicinal.open_run(run).to_frame("pyarrow", of="record")


def flip_bit_of_last_value(path, name):
    file = pq.ParquetFile(path)
    column = file.metadata.row_group(0).column(file.schema_arrow.names.index(name))
    # The values are in the dictionary page, if there is one before the data.
    end = column.data_page_offset + (0 if column.has_dictionary_page else column.total_compressed_size)
    file.close()
    content = bytearray(path.read_bytes())
    content[end - 1] ^= 1
    path.write_bytes(content)


@pytest.mark.parametrize(
    ("file", "column", "read"),
    [
        ("run/telemetry.parquet", "value", read_record),
        ("run/costs.parquet", "bytes", read_total_costs),
        ("sweep/sweep.parquet", "distance", vicinal.plot_sweep),
    ],
)
def test_a_flipped_bit_is_refused(originals, tmp_path, file, column, read):
    folder, name = file.split("/")
    copy = shutil.copytree(originals / folder, tmp_path / folder)
    flip_bit_of_last_value(copy / name, column)
    pq.ParquetFile(copy / name).read()  # only the checksum shows it
    with pytest.raises(vicinal.UserError, match=name):
        read(copy)


def test_a_record_that_pandas_has_rewritten_without_checksums_is_read(run):
    pandas = pytest.importorskip("pandas")
    before = read_record(run)
    pandas.read_parquet(run / "telemetry.parquet").to_parquet(run / "telemetry.parquet")
    assert read_record(run) == before
    assert check_stored_result(run).verdict == "pass"


@pytest.mark.parametrize(
    ("name", "read"),
    [
        ("telemetry.parquet", read_record),
        ("telemetry.parquet", vicinal.plot),
        ("costs.parquet", read_total_costs),
        ("costs.parquet", verify_run_directory),
    ],
)
def test_a_file_of_another_run_is_refused(originals, run, name, read):
    shutil.copy(originals / "other" / name, run)
    with pytest.raises(vicinal.UserError, match=f"{name}: belongs to run"):
        read(run)
    assert vicinal.open_run(run).passed


def test_costs_that_name_no_run_are_compared_with_the_result(run):
    table = pq.read_table(run / "costs.parquet").slice(1)
    pq.write_table(table.replace_schema_metadata({"vicinal.costs_format": "1"}), run / "costs.parquet")
    with pytest.raises(vicinal.UserError, match=r"as in result\.json"):
        vicinal.plot(run, x="bytes")


@pytest.mark.extended(but=["export", "check", "check-costs", "agents"])
@pytest.mark.parametrize(
    ("name", "command", "notices"),
    [
        pytest.param("telemetry.parquet", ["export", "--table", "record"], 1, id="export"),
        pytest.param("telemetry.parquet", ["check"], 1, id="check"),
        pytest.param("telemetry.parquet", ["plot"], 1, id="plot"),
        pytest.param("telemetry.parquet", ["export"], 0, id="agents"),
        pytest.param("costs.parquet", ["check"], 1, id="check-costs"),
        pytest.param("costs.parquet", ["plot", "--what", "messages"], 1, id="plot-costs"),
    ],
)
def test_a_missing_file_gives_a_notice_where_it_is_read(run, caplog, name, command, notices):
    (run / name).unlink()
    assert main([command[0], str(run), *command[1:]]) == 0
    assert sum(f"{name} is missing" in line for line in caplog.messages) == notices


def test_consensus_passes_its_check_without_the_record_that_its_count_came_from(tmp_path, caplog):
    mechanism = {"name": "consensus", "primitive": "metropolis"}
    environment = {"kind": "consensus", "values": {"a": 0.0, "b": 2.0}}
    run = tmp_path / "run"
    result = vicinal.run(
        [("a", "b")], agent=mechanism, environment=environment, lockstep=True, plot=False, out=run
    )
    assert result.rounds_to_tolerance is not None
    (run / "telemetry.parquet").unlink()
    assert main(["check", str(run)]) == 0
    assert sum("telemetry.parquet is missing" in line for line in caplog.messages) == 1


@pytest.mark.extended("draws a figure")
def test_a_figure_claims_no_sample_that_only_an_edited_scenario_states(run):
    record = json.loads((run / "resolved.json").read_text())["record"]
    edit_json(run / "resolved.json", record=record | {"agents": 1})
    assert vicinal.plot(run, "convergence").axes[0].get_ylabel() == "largest error"


@pytest.mark.parametrize(
    "key", ["error", "rounds_to_tolerance", "bytes_to_tolerance", "seconds_to_tolerance", "observed_rate"]
)
def test_check_recomputes_the_numbers_on_convergence(run, key):
    edit_json(run / "result.json", **{key: 2 * vicinal.open_run(run).numbers[key]})
    assert check_stored_result(run).flaw.startswith(f"{key} = ")


def test_check_does_not_recompute_the_counts_of_a_version_that_counted_differently(run):
    edit_json(run / "result.json", rounds_to_tolerance=3)
    edit_json(run / "meta.json", versions={"vicinal": "0.7.0"})
    assert check_stored_result(run).verdict == "pass"


def test_check_names_the_count_that_it_cannot_recompute(run):
    (run / "virtual-clock.json").unlink()
    line = check_stored_result(run)
    assert line.verdict == "pass"
    assert "seconds_to_tolerance is not compared (the virtual clock is missing)" in line.reason


def test_lost_reports_are_refused_although_agents_may_leave(tmp_path):
    run = tmp_path / "run"
    vicinal.run(**PROBLEM, overrides={"recovery.on_down": "continue"}, lockstep=True, plot=False, out=run)
    first, _ = (run / "accounts.jsonl").read_text().splitlines(keepends=True)
    (run / "accounts.jsonl").write_text(first)
    with pytest.raises(vicinal.UserError, match=r"no report from b; .* lost lines"):
        verify_run_directory(run)


def test_changed_line_ends_are_named(run):
    name = next(name for name in json.loads((run / "meta.json").read_text())["code"] if "notice" in name)
    (run / name).write_bytes((run / name).read_bytes().replace(b"\n", b"\r\n"))
    with pytest.raises(vicinal.UserError, match=r"only its line ends have changed.* back to LF"):
        verify_run_directory(run)
