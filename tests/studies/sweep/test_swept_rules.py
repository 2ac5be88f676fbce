"""Test that a grid over a user's rules means what it says, and that one which changes nothing is named."""

import json
from pathlib import Path

import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.mechanisms import Say

EDGES = [("a", "b")]
RULES = {"momentum": True, "step": 0.25, "w": [1, 2], "cap": 10, "unused": 1}
SCENARIO = f"""
topology.edges = [["a", "b"]]
[mechanism]
agent = "{__name__}:apply_rules"
rules = {{ momentum = true, step = 0.25, w = [1, 2], cap = 10 }}
"""


def apply_rules(config):
    yield Say(1)
    rules = config.rules
    return min(rules["cap"], (2 if rules["momentum"] else 1) * float(rules["step"]) * rules["w"][1])


def name_letter(config):
    yield Say(1)
    return repr(config.rules["momentum"])


async def keep_state(node):
    node.state = {"step": node.rules["step"]}


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def list_notices(caplog):
    return [text for text in caplog.messages if not text.endswith("finished, not checked")]


def sweep(name, values, agent=apply_rules, other=None, **options):
    grid = {f"mechanism.rules.{name}": values, **(other or {})}
    return vicinal.sweep(EDGES, agent, grid, rules=RULES, lockstep=True, **options)


def sweep_file(*options):
    """Return the exit code of ``vicinal sweep``, and the mean return value of each stored run."""
    Path("own.toml").write_text(SCENARIO)
    code = main(
        [
            "sweep",
            "own.toml",
            "--lockstep",
            "--jobs",
            "1",
            "--set",
            "record.plot=false",
            "--out",
            "out",
            *options,
        ]
    )
    lines = Path("out/cells.jsonl").read_text().splitlines() if code == 0 else []
    return code, [json.loads(line)["row"]["mean"] for line in lines]


@pytest.mark.extended(but=["momentum=True,False-means0"])
@pytest.mark.parametrize(
    ("axis", "means"), [("momentum=True,False", [1, 0.5]), ("step=.5,.125", [2, 0.5]), ("w[1]=4,6", [2, 3])]
)
def test_the_values_of_a_grid_are_those_that_it_spells(axis, means, capsys):
    assert sweep_file("--grid", f"mechanism.rules.{axis}", "--seeds", "0") == (0, means)
    assert "mechanism.rules" not in capsys.readouterr().err


def test_a_string_from_python_stays_text_without_a_notice(caplog):
    table = sweep("momentum", ["False", "None", False], overrides={"mechanism.rules.unused": "auto"})
    assert list(table["mean"]) == [1, 1, 0.5]
    assert "your code gets the text" not in caplog.text


def test_a_misspelt_rule_is_named_with_the_right_one_and_changes_nothing(caplog):
    sweep("setp", [0.5, 1.0], seeds=2)
    assert caplog.text.count("did you mean mechanism.rules.step?") == 1
    assert "mechanism.rules.setp changes nothing: its values 0.5, 1.0 give the same" in caplog.text


@pytest.mark.extended("a further sweep")
def test_a_rule_that_changes_nothing_is_named_again_when_its_rows_are_reused(caplog):
    for _ in range(2):
        caplog.clear()
        sweep("unused", [1, 2], other={"mechanism.rules.step": [0.5, 1.0]}, out="out", resume=True)
        (notice,) = list_notices(caplog)
        assert notice.startswith("mechanism.rules.unused changes nothing")


@pytest.mark.extended("a further sweep")
def test_a_rule_that_changes_some_result_gets_no_notice(caplog):
    sweep("cap", [0.5, 5, 10])  # the last two give the same runs
    assert list_notices(caplog) == []


@pytest.mark.extended("a further sweep")
def test_a_rule_that_matters_beside_one_value_of_another_gets_no_notice(caplog):
    sweep("cap", [5, 10], other={"mechanism.rules.step": [0.5, 2.0]})
    assert list_notices(caplog) == []


@pytest.mark.extended("a further sweep")
def test_a_rule_that_changes_only_returned_text_or_a_state_gets_no_notice(caplog):
    sweep("momentum", [True, False], agent=name_letter)
    vicinal.sweep(EDGES, keep_state, {"rules.step": [1, 2]})
    assert "give the same" not in caplog.text


@pytest.mark.parametrize(
    ("tolerance", "agents", "blamed"),
    [("-1", "5,6", "--set stopping.tolerance"), ("0.1", "-5,6", "--grid topology.agents")],
)
def test_an_error_blames_the_option_that_set_the_value(tolerance, agents, blamed, capsys):
    options = ["--set", f"stopping.tolerance={tolerance}", "--grid", f"topology.agents={agents}"]
    assert main(["sweep", "star-9", "--lockstep", *options]) == 2
    assert f"(from {blamed})" in " ".join(capsys.readouterr().err.split())


@pytest.mark.extended("a further sweep")
def test_the_islands_of_a_file_are_named_once(caplog):
    Path("g.csv").write_text("i,j\n0,1\n2,3\n")
    vicinal.sweep("g.csv", apply_rules, rules=RULES, lockstep=True)
    (notice,) = list_notices(caplog)
    assert "2 islands {0, 1}, {2, 3}. g.csv was read as" in notice


def test_the_column_of_a_grid_keeps_text_that_only_resembles_numbers():
    table = sweep("momentum", [".1", ".2"], agent=name_letter)
    assert list(table["mechanism.rules.momentum"]) == [".1", ".2"]
