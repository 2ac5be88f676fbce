"""Test data frames, CSV and the HTML for notebooks, on made-up results."""

import json
import re
import sys

import pyarrow as pa
import pytest

import vicinal
from tests.runner.records import build_record
from tests.runner.results import column, quantity, result_of, result_showing
from vicinal._results.record.measurements.arrow import write_pieces
from vicinal._show.data_frame import arrow_to_frame, choose_frame_library
from vicinal.errors import UserError
from vicinal.interface.checks import measured


def frame(result, of="agent"):
    return result.to_frame("pyarrow", of=of).to_pydict()


@pytest.fixture
def network():
    """A result with numbered nodes, and a link that has the id of an agent."""
    return result_showing(
        column("fee", {"a": -1.5, "b": 2.5}),
        quantities=[
            quantity("x", {"a": [1, 2], "b": [3]}, targets={"a": [4]}),
            quantity("load", {"z": [5], "a": [6]}, of="link"),
        ],
        nodes={"b": 20, "gone": 30, "a": 10},
        presentation={"labels": {"a": "10", "b": "20"}},
    )


def test_a_frame_has_the_values_of_agents_in_node_order_or_of_links(network):
    assert frame(network) == {
        "agent": [20, 10],
        "x.0": [3, 1],
        "x.1": [None, 2],
        "x_target": [None, 4],
        "fee": [2.5, -1.5],
    }
    assert frame(network, "link") == {"link": ["a", "z"], "load": [6, 5]}


def test_csv_has_the_outcome_of_agents_or_the_values_of_links(network):
    assert network.to_csv().split() == ["agent,fee", "20,2.5", "10,-1.5"]
    assert network.to_csv(of="link").split() == ["link,load", "a,6", "z,5"]


@pytest.mark.parametrize(
    ("label", "start", "cell"), [("=1+1", b"", "'=1+1"), ("Zoë", b"\xef\xbb\xbf", "Zoë")]
)
def test_a_spreadsheet_reads_labels_as_they_are(tmp_path, label, start, cell):
    result = result_showing(column("x", {"a": -1}), presentation={"labels": {"a": label}})
    result.to_csv(tmp_path / "x.csv")
    assert (tmp_path / "x.csv").read_bytes() == start + f"agent,name,x\r\na,{cell},-1\r\n".encode()


@pytest.mark.parametrize(
    ("of", "cause"),
    [
        ("agents", "'agent'"),
        ("link", "per link"),
        ("bill", "convex"),
        ("equilibrium", "dynamic games"),
        ("record", "no run directory"),
    ],
)
def test_rows_that_a_result_lacks_are_refused(of, cause):
    with pytest.raises(UserError, match=cause):
        result_of().to_csv(of=of)


@pytest.mark.parametrize(("of", "warnings"), [("links", 1), ("link", 0), ("pool", 0)])
def test_only_a_misspelt_kind_of_row_is_warned_of(caplog, of, warnings):
    frame(result_showing(quantities=[quantity("level", {"p": [1]}, of="pool")]), of)
    assert len(caplog.records) == warnings


@pytest.mark.parametrize(
    ("kind", "names", "titles"),
    [
        ("lottery", ["tea", "1"], ["x.tea", "x.1"]),
        ("lottery", ["tea", "7"], ["x[tea]", "x[7]"]),
        ("actions", ["wait", "go"], ["x.1", "x.2"]),
    ],
)
def test_an_option_named_by_a_number_is_not_mistaken_for_an_index(kind, names, titles):
    assert list(frame(result_showing(column("x", {"a": [0, 1]}, kind, names=names)))) == ["agent", *titles]


@pytest.mark.parametrize(
    ("nodes", "partners"),
    [
        ({}, ["b", "a", "(unmatched)"]),
        ({"a": "Al", "b": "Bo", "c": "Cy"}, ["Bo", "Al", "(unmatched)"]),
        ({"a": 1, "b": 2, "c": 3}, ["2", "1", ""]),
        ({"a": 1, "b": "Bo", "c": 3}, ["Bo", "1", ""]),
    ],
)
def test_partners_are_named_like_agents_and_items_are_not(nodes, partners):
    result = result_showing(
        column("partner", {"a": 1, "b": 0, "c": -1}, "choice", names=list("abc"), of_agents=True),
        column("item", dict.fromkeys("abc", 0), "choice", names=["tea"]),
        column("chance", dict.fromkeys("abc", (1,)), "lottery", names=["a"], of_agents=True),
        nodes=nodes,
    )
    rows = [line.split(",")[1:] for line in result.to_csv().split()[1:]]
    assert rows == [[partner, "tea", "1"] for partner in partners]


def test_declared_tables_have_the_users_names_for_agents_only():
    tables = {"tables": [["bills", "bills"]], "extra_tables": [["periods", "periods"], ["equilibrium", "eq"]]}
    result = result_showing(
        presentation={**tables, "labels": {"a": "Al"}},
        bills={"a": {"total": 2}},
        periods=[{"use": 1, "use.a": 2, "stored.a.car": 3, "load.a": 4}],
        eq=[{"stage": 1, "agent": "a"}],
    )
    assert frame(result, "bill") == {"agent": ["Al"], "total": [2]}
    assert result.to_csv(of="period").split() == ["use,use.Al,stored.Al.car,load.a", "1,2,3,4"]
    assert frame(result, "equilibrium") == {"stage": [1], "agent": ["Al"]}


def test_the_record_is_exported_only_from_an_intact_run_directory(tmp_path):
    result = result_of(run_dir=str(tmp_path), nodes={"a": 7})
    write_pieces([build_record("a", [3], {"x": [[0.5]]})], tmp_path / "telemetry.parquet")
    with pytest.raises(UserError, match=r"meta\.json"):
        frame(result, "record")
    (tmp_path / "meta.json").write_text(json.dumps({"format": 2, "run": "run"}))
    assert result.to_csv(of="record").split() == ["agent,epoch,round,time,name,value", "7,0,3,1003.0,x,0.5"]
    assert frame(result, "record")["value"] == [0.5]
    (tmp_path / "telemetry.parquet").write_text("damaged")
    with pytest.raises(UserError, match=r"telemetry\.parquet"):
        frame(result, "record")


@pytest.mark.parametrize("library", [None, "pandas", "polars", "pyarrow"])
def test_frames_come_from_the_chosen_library_or_else_from_pandas(library):
    converted = arrow_to_frame(pa.table({"x": [1]}), choose_frame_library(library))
    for made in (result_of().to_frame(library), converted):
        assert type(made).__module__.startswith(library or "pandas")


@pytest.mark.parametrize("library", ["polars", "json"])
@pytest.mark.parametrize("choose", [choose_frame_library, lambda library: result_of().to_frame(library)])
def test_a_missing_or_unknown_library_is_refused(monkeypatch, library, choose):
    monkeypatch.setitem(sys.modules, "polars", None)
    remedy = "install .*polars" if library == "polars" else "expected one of pandas"
    with pytest.raises(UserError, match=f"{library}.*{remedy}"):
        choose(library)


def test_a_notebook_shows_every_part_of_a_result():
    result = result_showing(
        column("x", {f"a{k:02}": k + 0.5 for k in range(43)}),
        checks=[measured("<fair>", 2, 1, "why")],
        presentation={"extra_tables": [["periods", "periods"]]},
        periods=[{"period": 1, "load": 77}],
        outcome_summary=["the tally"],
        notices=["look out"],
        run_dir="runs/first",
    )
    text = " ".join(re.sub("<.*?>", " ", result._repr_html_()).split())
    parts = ["failed: &lt;fair", "look out", "the tally", "a39 39.5 and 3 more", "period load 1 77"]
    parts += ["checks ✗ &lt;fair&gt; 2.0e+00 why", "rounds 347", "runs/first"]
    assert [part for part in parts if part not in text] == []


def test_a_notebook_leaves_out_the_parts_that_a_result_lacks():
    html = result_showing()._repr_html_()
    assert (html.count("<p>"), html.count("<table")) == (1, 1)


@pytest.mark.parametrize("library", ["pyarrow", "polars"])
def test_nodes_of_mixed_types_become_text_in_the_frame_of_a_record(library, caplog):
    def agent(config):
        for _ in range(2):
            yield vicinal.Say(record={"x": 1.0})

    result = vicinal.run([(7, "hub")], agent, lockstep=True, out=False)
    assert sorted(result.to_frame(library, of="record")["agent"].to_numpy()) == ["7", "hub"]
    assert "so it is text" in caplog.text
