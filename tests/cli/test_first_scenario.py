"""Test the aids for writing a scenario file: templates, the JSON schema and hints for typing mistakes."""

import json
import tomllib
from pathlib import Path

import pytest
from jsonschema import Draft202012Validator

import vicinal
from vicinal._cli.entry_point import main
from vicinal._cli.show_command import format_scenario
from vicinal.topologies import ScenarioError, bundled, load_scenario
from vicinal.topologies._authoring.schema import build_schema
from vicinal.topologies._authoring.template import _find_example, build_template
from vicinal.topologies._python_api.from_python import scenario_from_arguments
from vicinal.topologies._sections.overrides import apply_overrides
from vicinal.topologies.model import fill_default_plugins

EXAMPLES = {name: tomllib.loads(path.read_text("utf-8")) for name, _, path in bundled()}
WITH_OWN_TEMPLATE = {"consensus", "proportional", "proportional-gossip"}


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture(scope="module")
def validator():
    return Draft202012Validator(build_schema())


@pytest.mark.extended(but=["dynamic-game"])
@pytest.mark.parametrize(
    "name",
    sorted(
        {fill_default_plugins(data)["mechanism"]["name"] for data in EXAMPLES.values()} - WITH_OWN_TEMPLATE
    ),
)
def test_a_template_states_the_problem_of_its_example(name, validator):
    Path("mine.toml").write_text(text := build_template(name), "utf-8")
    validator.validate(tomllib.loads(text))
    assert len(text.splitlines()) <= 52  # a screen
    recommended = ["mechanism.quick=true"] if name == "dynamic-game" else []
    if name in ("private-goods", "summary"):
        recommended = ["environment.floor=0"]
    mine, example = load_scenario("mine.toml"), load_scenario(_find_example(name)[1], recommended)
    assert mine.family.name == name
    assert mine.resolved() | {"name": "", "title": ""} == example.resolved() | {"name": "", "title": ""}


@pytest.mark.extended("takes over a second")
def test_a_new_scenario_runs_and_its_run_can_be_shown_checked_and_swept(capsys):
    assert main(["new", "mine"]) == 0
    Draft202012Validator.check_schema(json.loads(Path("vicinal.schema.json").read_text()))
    assert main(["new", "mine.toml", "--mechanism", "clarke"]) == 2
    result = vicinal.run("mine.toml", lockstep=True, plot=False, overrides="topology.agents=3")
    capsys.readouterr()
    assert main(["show", result.run_dir, "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["allocation"] == result.allocation
    assert main(["show", result.run_dir]) == 0
    assert "a02" in capsys.readouterr().out
    assert main(["check", "runs"]) == 0
    assert list(vicinal.sweep(result.run_dir, lockstep=True).welfare) == [result.welfare]


def test_the_gossip_template_gives_each_agent_a_number(validator):
    assert main(["new", "gossip.toml", "--mechanism", "consensus"]) == 0
    validator.validate(tomllib.loads(Path("gossip.toml").read_text("utf-8")))
    assert len(Path("gossip.toml").read_text("utf-8").split()) < 150
    result = vicinal.run("gossip.toml", lockstep=True, plot=False)
    assert (result.passed, result.expected) == (True, 20.0)


@pytest.mark.extended("takes over a quarter of a second")
def test_the_async_template_brings_its_agent_and_overwrites_none(validator):
    assert main(["new", "mine.toml", "--mechanism", "async"]) == 0
    validator.validate(tomllib.loads(Path("mine.toml").read_text("utf-8")))
    result = vicinal.run("mine.toml", virtual=True, plot=False)
    assert result.passed
    assert [state["highest"] for state in result.states.values()] == [26.0] * 4
    Path("my_agent.py").write_text("# mine")
    assert main(["new", "other.toml", "--mechanism", "async"]) == 0
    assert Path("my_agent.py").read_text() == "# mine"


@pytest.mark.parametrize(
    ("topology", "graph"),
    [
        ('edges = [["a", "b"], ["b", "c"]]', [("a", "b"), ("b", "c")]),
        ("nodes = [0, 1, 2]\nedges = [[0, 1], [1, 2]]", [(0, 1), (1, 2)]),
        ('edges = { a = ["b"], b = ["a", "c"] }', {"a": ["b"], "b": ["a", "c"]}),
        ('edges = [["Zoë", "Whg. 3"], ["Whg. 3", "李"]]', [("Zoë", "Whg. 3"), ("Whg. 3", "李")]),
        ("edges = [[1, 2], [2, 1], [1, 2], [2, 2], [2, 3]]", [(1, 2), (2, 1), (1, 2), (2, 2), (2, 3)]),
    ],
)
def test_a_scenario_lists_the_graphs_that_python_does(topology, graph, validator):
    text = f"[topology]\n{topology}\n[environment]\ncapacities = [10]\n[utilities]\nseed = 0\n"
    Path("own.toml").write_text(text, "utf-8")
    validator.validate(tomllib.loads(text))
    mine = load_scenario("own.toml")
    utilities = {node: {"theta": -1.0, "sigma": 5.0} for node in mine.nodes.values()}
    theirs = scenario_from_arguments(graph, capacities=[10], utilities=utilities)
    assert mine.resolved()["topology"] == theirs.resolved()["topology"]
    assert any("1 self-loop dropped" in note for note in mine.notes) == ("[2, 2]" in topology)


def test_a_scenario_calls_agents_by_the_names_of_its_nodes():
    Path("bids.csv").write_text("agent,value\nZoë,10\nBen K.,8\n", "utf-8")
    auction = """topology.edges = [["Zoë", "Ben K."]]
mechanism.name = "tests.studies.deviate.textbook:FirstPrice"
"""
    for inputs in ('utilities.file = "bids.csv"', 'environment.values = { "Zoë" = 10.0, "Ben K." = 8.0 }'):
        Path("auction.toml").write_text(auction + inputs, "utf-8")
        assert load_scenario("auction.toml").private == {"Ben_K": {"value": 8.0}, "Zoe": {"value": 10.0}}


@pytest.mark.extended("takes over a quarter of a second")
def test_every_command_takes_the_newest_run_of_a_folder(capsys):
    result = vicinal.run("star-9", lockstep=True, plot=False)
    lie = (
        "deviate star-9 --agent a01 --strategy scale --size 2 --set record.plot=false --set topology.agents=3"
    )
    assert main(lie.split()) == 0
    capsys.readouterr()
    for command in (["show", "--json"], ["export"], ["export", "--table", "record"]):
        assert main([*command, result.run_dir]) == 0
        direct = capsys.readouterr().out
        assert main([*command, "runs"]) == 0
        assert capsys.readouterr().out == direct
    assert list(vicinal.sweep("runs", lockstep=True).welfare) == [result.welfare]


def test_the_tolerance_of_gossip_is_in_the_unit_of_its_values(validator):
    data = {
        "topology": {"edges": [["a", "b"], ["b", "c"]]},
        "environment": {"kind": "consensus", "values": {"a": 3200.0, "b": 450.0, "c": 11000.0}},
        "mechanism": {"name": "consensus", "primitive": "ratio"},
        "stopping": {"tolerance": 10.0},
    }
    validator.validate(data)
    result = vicinal.run(data, lockstep=True, plot=False)
    assert result.passed
    assert 1e-3 < result.error <= 10


def test_the_schema_accepts_all_examples(validator):
    validator.validate(EXAMPLES["star-9"] | {"utilities": {"file": "agents.csv"}})
    documented = (Path(__file__).parents[2] / "docs/examples").glob("*/*.toml")
    for data in [*EXAMPLES.values(), *(tomllib.loads(path.read_text("utf-8")) for path in documented)]:
        # Skip TOML files that are not scenarios: pyproject.toml and the configurations of standing networks.
        if not data.keys() & {"project", "decisions"}:
            validator.validate(data)


@pytest.mark.parametrize("name", ["star-9", "clarke-grid-100"])
@pytest.mark.parametrize(
    "mistake",
    ["topology.agnts=3", "environment.etta=1", "mechanism.name=vcg", "mechanism.x=1", "stopping.tolerance=2"],
)
def test_the_schema_rejects_mistakes(name, mistake, validator):
    data = json.loads(json.dumps(EXAMPLES[name]))
    apply_overrides(data, mistake)
    assert not validator.is_valid(data)


def test_shown_sections_can_be_pasted_into_a_scenario():
    loaded = load_scenario("two-sided-log-15")
    text = "\n".join(format_scenario(loaded).split("\n\n")[1:3])
    assert tomllib.loads(text) == {key: loaded.resolved()[key] for key in ("environment", "mechanism")}
    assert max(map(len, text.splitlines())) <= 110


@pytest.mark.parametrize(
    ("typed", "hint"),
    [
        ("ring", "mean ring.toml?"),
        ("ring.tml", "mean ring.toml?"),
        ("ring12", "'ring-12'"),
        ("star-9 --csv x.csv", "unrecognized arguments: --csv"),
        ("star-9 --set agents=20", "mean topology.agents"),
        ("star-9 --set tolerance=1e-3", "stopping.tolerance"),
        ("star-9 --agents 20", "--set topology.agents=20"),
        ("star-9 --mechanism summary", "--set mechanism.name=summary"),
        ("star-9 --set mechanism=summary", 'mechanism.name = "summary"'),
        ("star-9 --set mechanism.name=vcg", "mean clarke?"),
    ],
)
def test_a_typing_mistake_gets_a_hint(typed, hint, capsys):
    Path("ring.toml").touch()
    try:
        code = main(["run", "--virtual", *typed.split()])
    except SystemExit as end:
        code = end.code
    errors = capsys.readouterr().err
    assert code == 2
    assert hint in errors
    assert "--save" not in errors


@pytest.mark.parametrize("name", ["ratio", "gossip"])
def test_a_primitive_given_as_a_mechanism_is_explained_first(name):
    with pytest.raises(ScenarioError, match=r'^.*consensus with mechanism.primitive = "ratio"'):
        vicinal.run([(0, 1)], agent=name, utilities={0: 1.0, 1: 2.0})


def test_the_template_of_a_game_stays_the_finite_one_on_a_ring():
    assert _find_example("dynamic-game")[1] == "contribution-ring-5"
