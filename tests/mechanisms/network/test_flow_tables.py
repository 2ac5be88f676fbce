"""Test flows that come from a file or a data frame."""

import io
from pathlib import Path

import pytest

import vicinal
from vicinal.topologies import load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments

HUB = {"topology": {"links": "hub"}}
BACKBONE = {"edges": [["NA", "007"], ["007", "7"], ["NA", "7"]], "capacity": 9}
TABLE = "agent,source,target,path,coefficient,family,w\nfile,NA,007,,,log,2\nflow 2,NA,007,2,0.5,log,3\n"
FLOWS = {"file": (["NA", "007"], 1, 2), "flow 2": (["NA", "7", "007"], 0.5, 3)}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def save(text, name="flows.csv"):
    Path(name).write_text(text, "utf-8")
    return name


def load(flows, mechanism="unicast", **arguments):
    return scenario_from_arguments(
        HUB, mechanism, environment={"backbone": BACKBONE, "flows": flows}, **arguments
    )


def read_flows(loaded):
    """Return each flow's route, coefficient and weight."""
    inputs = {node: loaded.private[agent] for agent, node in loaded.nodes.items()}
    return {
        i: (x["route"]["nodes"], x["route"]["coefficient"], x["valuation"]["w"]) for i, x in inputs.items()
    }


@pytest.mark.parametrize(
    "text",
    [
        TABLE,
        TABLE.replace(",", ";").replace("0.5", "0,5"),
        TABLE.replace("agent,source,target", "Flow,From,To") + "Total,,,,,,5\n",
        "Demands of May\n\n" + TABLE,
    ],
    ids=["plain", "decimal-comma", "headings-and-total", "title"],
)
def test_a_file_gives_flows_and_utilities(text):
    assert read_flows(load(save(text))) == FLOWS


@pytest.mark.extended("imports frame libraries")
@pytest.mark.parametrize("kind", ["pandas", "index", "polars", "pyarrow", "workbook"])
def test_a_frame_or_a_workbook_gives_the_same(kind):
    pd = pytest.importorskip("pandas")
    frame = pd.read_csv(io.StringIO(TABLE), dtype={"target": str}, keep_default_na=False, na_values=[""])
    if kind == "index":
        frame = frame.set_index("agent").rename_axis(None)
    elif kind == "workbook":
        pytest.importorskip("openpyxl")
        frame.to_excel("flows.xlsx", index=False)
        frame = Path("flows.xlsx")
    elif kind != "pandas":
        library = pytest.importorskip(kind)
        frame = library.table(frame) if kind == "pyarrow" else library.from_pandas(frame)
    assert read_flows(load(frame)) == FLOWS
    assert read_flows(load(frame, overrides={"environment.flows.flow 2.path": 1}))["flow 2"][0] == [
        "NA",
        "007",
    ]


def test_rows_without_names_are_numbered_and_take_utilities():
    loaded = load(save("source,target,note\nNA,7,x\nNA,7,y\n"), utilities={0: {"w": 4}, 1: {"w": 5}})
    assert read_flows(loaded) == {0: (["NA", "7"], 1, 4), 1: (["NA", "7"], 1, 5)}
    assert "not read: note" in loaded.notes[0]


def test_an_empty_group_is_none():
    loaded = load(save("agent,from,to,group,w\na,NA,7,1,1\nb,NA,7,1,1\nc,NA,7,,1\nd,NA,7,,1\n"), "multicast")
    assert loaded.private["a"]["links"]["7--NA"]["groups"] == {"a": "1", "b": "1", "c": "c", "d": "d"}


def test_a_listed_flow_may_be_called_file_or_rows():
    flows = {name: {"from": "NA", "to": "7"} for name in ("file", "rows")}
    assert load(flows, utilities={name: {"w": 1} for name in flows}).agents == ("file", "rows")


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ("flow 2", "file", 'line 2 and line 3 are both named "file"'),
        ("target", "sink", "expected the columns source and target"),
        ("file,NA", "file,", "line 2 has no 'source'"),
        ("file,NA", "file,NB", r'got "NB".*line 2|line 2.*got "NB"'),
        ("coefficient", "coeficient", "has the column 'coeficient'; expected 'coefficient'"),
        ("log,2", "log,much", "line 2, column 'w'"),
    ],
)
def test_a_mistake_is_named_with_its_place(old, new, said):
    with pytest.raises(vicinal.ScenarioError, match=said):
        load(save(TABLE.replace(old, new)))


def test_columns_renames_the_ends():
    table = {"file": save(TABLE.replace("target", "sink")), "columns": {"target": "sink"}}
    assert read_flows(load(table, utilities={"file": {"w": 2}, "flow 2": {"w": 3}})) == FLOWS


def test_a_function_takes_the_columns():
    save("def gain(x, size):\n    return size * x**0.5\n", "gains.py")
    loaded = load({"file": save("from,to,size\nNA,7,2\nNA,7,3\n"), "function": "gains:gain"})
    assert [private["valuation"]["size"] for private in loaded.private.values()] == [2, 3]


def test_a_scenario_names_both_files_and_overrides_amend_their_rows(tmp_path):
    (tmp_path / "net").mkdir()
    save(TABLE.replace("file,", "first,"), "net/flows.csv")
    save("from,to,capacity\nNA,007,9\n007,7,9\nNA,7,9\n", "net/lines.csv")
    text = 'topology.links = "hub"\nmechanism.name = "unicast"\n'
    save(
        text + '[environment]\nkind = "network"\nbackbone = "lines.csv"\nflows = "flows.csv"\n', "net/s.toml"
    )
    overrides = ["environment.flows.first.coefficient=4", "environment.valuations.agents.flow 2.w=7"]
    flows = read_flows(load_scenario("net/s.toml", overrides))
    assert flows == {"first": (["NA", "007"], 4, 2), "flow 2": (["NA", "7", "007"], 0.5, 7)}


@pytest.mark.extended("runs sweeps")
@pytest.mark.parametrize("key", ["environment.flows", "environment.flows.file"])
def test_each_table_of_a_sweep_has_its_own_flows_and_utilities(key):
    header = "agent,source,target,w,s\n"
    files = [
        save(header + "a b,NA,7,1,0\nc,NA,7,1,0\nd,NA,7,1,0\n"),
        save(header + "a b,NA,7,2,0\nc,NA,7,1,0\n", "b.csv"),
    ]
    table = vicinal.sweep(
        HUB,
        "unicast",
        environment={"backbone": BACKBONE, "flows": files[0]},
        grid={key: files},
        metrics=lambda result: {"rate": result.allocation["a b"][0]},
        lockstep=True,
        out=False,
        library="pyarrow",
    )
    assert table["rate"].to_pylist() == pytest.approx([3, 6], rel=1e-4)


@pytest.mark.parametrize(
    "ends", ["Source,Destination", "src,dst", "from_node,to_node", "tail,head", "source,to"]
)
def test_flows_take_the_headings_of_a_table_of_edges(ends):
    file = save(TABLE.replace("source,target", ends))
    assert read_flows(load(file)) == FLOWS
    assert read_flows(load({"file": file, "agent": "agent", "columns": ["family", "w"]})) == FLOWS


def test_a_flows_own_headings_outrank_other_pairs():
    file = save("agent,src,dst,from,to,w\nx,7,NA,NA,007,1\ny,7,NA,NA,007,1\n")
    assert read_flows(load(file))["x"][0] == ["NA", "007"]
    renamed = {"file": file, "columns": {"source": "src", "target": "dst", "w": "w"}}
    assert read_flows(load(renamed))["x"][0] == ["7", "NA"]


def test_naming_the_column_of_names_keeps_the_known_columns():
    file = save(TABLE.replace("agent", "demand").replace(",w\n", ",mbps\n"))
    flows = {"file": file, "agent": "demand", "columns": {"w": "mbps", "family": "family"}}
    assert read_flows(load(flows)) == FLOWS


@pytest.mark.parametrize("names", [[(0, 2), (1, 3)], [("a", (1, 2)), 7, "x"], ["(0, 2)", "(1, 3)"]], ids=str)
def test_a_flow_keeps_its_name(names):
    flows = {name: {"from": "NA", "to": "7"} for name in names}
    environment = {"backbone": BACKBONE, "flows": flows, "valuations": {"w": 1}}
    result = vicinal.run(HUB, "unicast", environment=environment, lockstep=True, plot=False, out="run")
    again = vicinal.run(load(flows, overrides={"environment.valuations.w": 2}), lockstep=True, plot=False)
    for shown in (result, vicinal.open_run("run"), again):
        assert list(shown.allocation) == list(shown.taxes) == list(shown.routes) == names


def test_a_frames_index_of_pairs_names_its_flows():
    pd = pytest.importorskip("pandas")
    frame = pd.DataFrame(
        {"source": "NA", "target": "7", "w": 1.0}, pd.MultiIndex.from_tuples([(0, 2), (1, 3)])
    )
    assert list(load(frame).nodes.values()) == [(0, 2), (1, 3)]


@pytest.mark.parametrize("ends", [("source", "target"), ("From", "To"), ("src", "dst"), ("source", "to")])
def test_flows_in_a_dict_take_the_keys_of_a_table(ends):
    between = dict(zip(ends, ("NA", "007"), strict=True))
    flows = {
        "file": between | {"family": "log", "w": 2},
        "flow 2": between | {"Path": 2, "coefficient": 0.5, "family": "log", "w": 3},
    }
    assert read_flows(load(flows)) == FLOWS
    moved = load(flows, overrides={"environment.flows.file.to": "7"})
    assert read_flows(moved)["file"] == (["NA", "7"], 1, 2)


def test_an_override_amends_a_row_by_the_headings_of_its_table():
    overrides = {"environment.flows.f.target": "7", "environment.flows.g.w": 5}
    loaded = load(save("agent,source,target,family,w\nf,NA,007,log,2\ng,NA,7,log,3\n"), overrides=overrides)
    assert read_flows(loaded) == {"f": (["NA", "7"], 1, 2), "g": (["NA", "7"], 1, 5)}


@pytest.mark.parametrize("name", ["東京", "flow 2", "Köln"])
@pytest.mark.parametrize(
    ("keys", "said"),
    [
        ({"source": "NA"}, "to"),
        ({"source": "NA", "target": "7", "coeficient": 2}, "coeficient"),
        ({"source": "NA", "target": "7", "path": 0}, "path"),
        ({"source": "NA", "target": "8"}, "to"),
        ({"source": "NA", "from": "NA", "to": "7"}, "both give from; expected one of them"),
    ],
)
def test_an_error_has_the_flows_own_name(name, keys, said):
    good = {"source": "NA", "target": "7", "family": "log", "w": 1}
    with pytest.raises(vicinal.ScenarioError, match=f'flows."{name}".*{said}'):
        load({name: keys, "other": good})
    assert load({name: good, "other": good}).private
