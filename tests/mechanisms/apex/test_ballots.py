"""Test the reading of preference files, and the errors for malformed ones."""

import json

import pytest

from vicinal.interface.errors import Invalid
from vicinal.mechanisms.apex._forms.preference_files import ranking_to_scores, read_preference_file
from vicinal.topologies import ScenarioError, load_scenario

HEAD = """# FILE NAME: lunch{suffix}
# TITLE: Where to eat
# DATA TYPE: {kind}
# NUMBER ALTERNATIVES: 4
# NUMBER VOTERS: {voters}
# NUMBER UNIQUE ORDERS: 2
{more}# ALTERNATIVE NAME 1: Noodles
# ALTERNATIVE NAME 2: Soup
# ALTERNATIVE NAME 3: Salad
# ALTERNATIVE NAME 4: Bread
"""
CATEGORIES = "# NUMBER CATEGORIES: 2\n# CATEGORY NAME 1: Yes\n# CATEGORY NAME 2: No\n"


def written(folder, suffix, *lines, voters=5):
    path = folder / f"lunch{suffix}"
    more = CATEGORIES if suffix == ".cat" else ""
    head = HEAD.format(suffix=suffix, kind=suffix[1:], voters=voters, more=more)
    path.write_text(head + "\n".join(lines) + "\n")
    return path


@pytest.mark.parametrize(
    ("suffix", "line", "order"),
    [
        (".soc", "3,1,4,2", ((2,), (0,), (3,), (1,))),
        (".soi", "3,1", ((2,), (0,))),
        (".toc", "3,{1,4},2", ((2,), (0, 3), (1,))),
        (".toi", "{3,1},4", ((2, 0), (3,))),
        (".cat", "{},{1,2,3,4}", ((), (0, 1, 2, 3))),
        (".cat", "2,{1, 3, 4}", ((1,), (0, 2, 3))),
    ],
)
def test_a_file_of_orders_or_categories_is_read(tmp_path, suffix, line, order):
    found = read_preference_file(written(tmp_path, suffix, f"5: {line}"))
    assert found.names == ("Noodles", "Soup", "Salad", "Bread")
    assert found.orders == ((5, order),)


def test_ranks_have_values_and_ties_get_the_mean():
    assert ranking_to_scores(((2,), (0,), (3,), (1,)), 4, "linear") == pytest.approx([2 / 3, 0.0, 1.0, 1 / 3])
    assert ranking_to_scores(((2,), (0, 3), (1,)), 4, "linear") == pytest.approx([0.5, 0.0, 1.0, 0.5])
    assert ranking_to_scores(((2,),), 4, "harmonic") == pytest.approx([13 / 36, 13 / 36, 1.0, 13 / 36])
    assert ranking_to_scores(((1,), (0, 2, 3)), 4, "linear", 2) == [0.0, 1.0, 0.0, 0.0]
    assert ranking_to_scores(((2,), (0,), (3,), (1,)), 4, (9, 5, 5, 1)) == [5.0, 1.0, 9.0, 5.0]


@pytest.mark.parametrize(
    ("suffix", "line", "said"),
    [
        (".soc", "5: 3,1,4", 'line 11: got "5: 3,1,4"; expected all 4 alternatives in a .soc file'),
        (".soi", "5: 3,{1,4}", "no ties in a .soi file"),
        (".soi", "5: 3,5", "alternatives from 1 to 4"),
        (".soi", "5: 3,3", "every alternative at most once"),
        (".soi", "3,1", "a number of voters, a colon"),
        (".soi", "5: 3;1", "numbers of alternatives, with ties in braces"),
        (".soi", "4: 3,1", "4 voters, but NUMBER VOTERS: 5"),
        (".cat", "5: 1,2,3", "2 categories, as declared in the header"),
        (".soi", "", "no voters"),
    ],
)
def test_ballot_errors_name_the_line(tmp_path, suffix, line, said):
    path = written(tmp_path, suffix, line)
    with pytest.raises(Invalid) as caught:
        read_preference_file(path)
    assert said in str(caught.value)


def test_voters_are_counted_before_they_are_expanded(tmp_path):
    with pytest.raises(Invalid, match="at most 10000000"):
        read_preference_file(written(tmp_path, ".soi", "2000000000: 1", voters=2000000000))


SCENARIO = """
[topology]
generator = "ring"
agents = 3
[environment]
kind = "alternatives"
file = "{file}"
{more}
[mechanism]
name = "apex-voting"
"""


def scenario(folder, file, more=""):
    path = folder / "lunch.toml"
    path.write_text(SCENARIO.format(file=file, more=more))
    return load_scenario(path)


def test_voters_are_assigned_to_agents_and_sampled_if_too_many(tmp_path):
    written(tmp_path, ".soc", "4: 1,2,3,4", "1: 4,3,2,1")
    with pytest.raises(ScenarioError, match=r"5 voters for 3 agents; expected topology.agents = 5"):
        scenario(tmp_path, "lunch.soc", "sample = false")
    loaded = scenario(tmp_path, "lunch.soc")
    assert loaded.private == scenario(tmp_path, "lunch.soc", "sample = true").private
    assert "a sample of 3 of 5 voters" in loaded.notes[0]
    assert {private["scores"][0] for private in loaded.private.values()} <= {1.0, 0.0}
    assert loaded.resolved()["environment"]["alternatives"] == ["Noodles", "Soup", "Salad", "Bread"]
    (tmp_path / "resolved.json").write_text(json.dumps(loaded.resolved()))
    assert load_scenario(tmp_path / "resolved.json").hash == loaded.hash


def test_rows_that_may_be_ranks_are_scores_only_if_the_scenario_says_so(tmp_path):
    header = "A swimming pool for the eastern half of town,A library beside the old railway station"
    (tmp_path / "t.csv").write_text(f"{header}\n1,2\n2,1\n1,2\n")
    with pytest.raises(ScenarioError, match=r"ranks or scores; expected environment\.columns") as refusal:
        scenario(tmp_path, "t.csv")
    advice = str(refusal.value).partition("expected environment.")[2].partition(" if they")[0]
    assert scenario(tmp_path, "t.csv", advice).private["a00"]["scores"] == [1.0, 2.0]


def test_table_rows_are_assigned_by_name_or_distributed(tmp_path):
    (tmp_path / "named.csv").write_text("agent,Noodles,Soup\na01,1,2\na00,3,4\na02,5,6\n")
    (tmp_path / "plain.csv").write_text("Noodles,Soup\n1,2\n3,4\n5,6\n")
    assert scenario(tmp_path, "named.csv").private["a00"]["scores"] == [3.0, 4.0]
    assert scenario(tmp_path, "plain.csv").private["a00"]["scores"] == [1.0, 2.0]


@pytest.mark.parametrize(
    ("file", "more", "said"),
    [
        ("lunch.txt", "", 'environment.file: got "lunch.txt"; expected a file that ends in .soc, .soi'),
        ("none.soc", "", "cannot be read"),
        ("few.csv", "", "few.csv: 2 voters for 3 agents; expected a voter for every agent"),
        ("bad.csv", "", 'bad.csv, line 3: got "x" in column "y"; expected a number'),
        ("strange.csv", "", "strange.csv: no agent b00 in the topology"),
        ("lunch.soc", "ranks = [1, 2]", "environment.ranks: got 2 numbers; expected 4, one for each rank"),
        ("lunch.soc", "alternatives = 3", "no such key beside environment.file"),
    ],
)
def test_a_file_that_does_not_fit_the_scenario_is_refused(tmp_path, file, more, said):
    written(tmp_path, ".soc", "5: 1,2,3,4")
    (tmp_path / "few.csv").write_text("x,y\n5,2\n3,4\n")
    (tmp_path / "bad.csv").write_text("x,y\n1,2\n3,x\n5,6\n")
    (tmp_path / "strange.csv").write_text("agent,x,y\nb00,5,2\na00,1,2\na01,3,4\na02,5,6\n")
    with pytest.raises(ScenarioError) as caught:
        scenario(tmp_path, file, more)
    assert said in str(caught.value)


@pytest.mark.parametrize(
    "text",
    [
        "ID,park,no\n1041,5,2.5\n1042,4,0\n1043,5,3\n",
        "#,park,no\n1,5,2.5\n2,4,0\n3,5,3\n",
        ",park,no\n0,5,2.5\n1,4,0\n2,5,3\n",
        "Timestamp;Name;park;no\n1.3.2026;Süd;5;2,5\n1.3.2026;Ost;4;\n2.3.2026;West;5;3\n",
        "Our vote\r\npark\tAgent\tno\r\n5\ta02\t3\r\n5\ta00\t2.5\r\n4\ta01\t0\r\n",
        "park,no,Why?,\n5,2.5,more trees,\n4,0,,\n5,3,,\n",
    ],
)
def test_only_score_columns_become_alternatives(tmp_path, text):
    (tmp_path / "form.CSV").write_bytes(text.encode())
    loaded = scenario(tmp_path, "form.CSV")
    environment = loaded.resolved()["environment"]
    assert environment["alternatives"] == ["park", "no"]
    assert environment["scores"] == {"a00": [5, 2.5], "a01": [4, 0], "a02": [5, 3]}
    if "Süd" in text:
        assert loaded.labels["a00"] == "Süd"
        assert 'form.CSV: 1 empty cell read as 0 (first: line 3, column "no")' in loaded.notes


@pytest.mark.parametrize("column", ["Flat", "Total"])
def test_an_ambiguous_column_is_refused_until_columns_are_named(tmp_path, column):
    (tmp_path / "form.csv").write_text(f"{column},x,y\n104,5,2\n311,4,1\n207,5,3\n")
    with pytest.raises(ScenarioError, match=f'column "{column}" may .*environment.columns'):
        scenario(tmp_path, "form.csv")
    assert scenario(tmp_path, "form.csv", 'columns = ["y", "x"]').private["a01"]["scores"] == [1, 4]


def test_item_names_and_capacities_survive_the_resolved_scenario(tmp_path):
    (tmp_path / "shifts.csv").write_text("Morning,Evening\n5,1\n5,1\n1,5\n")
    text = SCENARIO.format(file="shifts.csv", more="capacities = { Morning = 2 }")
    (tmp_path / "shifts.toml").write_text(
        text.replace("alternatives", "items").replace("voting", "allocation")
    )
    loaded = load_scenario(tmp_path / "shifts.toml")
    (tmp_path / "resolved.json").write_text(json.dumps(loaded.resolved()))
    again = load_scenario(tmp_path / "resolved.json")
    assert (again.hash, again.rules, again.private) == (loaded.hash, loaded.rules, loaded.private)
    assert again.environment.legend(again.game()).names == {"item": ["Morning", "Evening"]}
    assert again.environment.optimum(again.game()) == {"a00": [1, 0], "a01": [1, 0], "a02": [0, 1]}
