"""Test that a name has one number wherever a run shows it, and that ``help(result)`` explains each name."""

import csv
import io
import json
import pydoc
from pathlib import Path

import pytest

import vicinal
from vicinal._results.judge.result_help import list_attribute_entries
from vicinal.interface import plugins
from vicinal.mechanisms.testing import round_number_case

# Amounts and money are in these units, so that a number which is divided by a price or a capacity differs.
AMOUNT, MONEY = 3.0, 7.0
# The attribute that holds a column of the frame for all agents, if it does not have the column's name.
ATTRIBUTE_OF_COLUMN = {
    "tax": "taxes",
    "market_tax": "market_taxes",
    "price": "prices",
    "payoff": "payoffs",
    "bid": "bids",
    "utility": "utilities",
    "value": "values",
    "belief": "believed",
    "certificate": "bounds",
    "tokens_spent": "spent",
}
# Where a name has two numbers: the words with which help(result) says so.
IN_GOODS = "units of the good, not money. The column ``payoff`` of ``to_frame()`` has Pi in money"
DOCUMENTED = {
    ("proportional", "payoff"): IN_GOODS,
    ("proportional-gossip", "payoff"): IN_GOODS,
    ("consensus", "error"): "A sweep calls it ``distance``",
    ("budgeting", "welfare"): "A sweep's ``welfare`` is not their sum",
    ("budgeting", "regret"): "A sweep leaves these out",
    ("budgeting", "bound"): "A sweep leaves these out",
}
PROJECTS = ["pool", "park"]
CASES = [*plugins.mechanism_names(), "vcg", "budgeting"]


def build_scenario(case):
    if case == "budgeting":
        return {
            "topology": {"edges": [["ann", "ben"]]},
            "environment": {"values": {"ann": [9, 2], "ben": [3, 8]}},
            "mechanism": {"name": "vicinal.mechanisms:Budgeting", "rounds": 6, "max_gain": 1.0}
            | {"projects": PROJECTS, "costs": [60, 45], "funds": 70},
        }
    scenario = round_number_case("summary" if case == "vcg" else case).scenario(AMOUNT, MONEY)
    if case == "vcg":
        scenario["mechanism"]["payments"] = "vcg"
    if case.startswith("apex"):
        scenario["mechanism"] |= {"rounds": 12, "max_gain": 0.9}
    return scenario


def read_cell(result, column, agent):
    """Return what an attribute of the result has for one cell of the frame, or None if there is none."""
    name, _, entry = column.partition(".")
    by_agent = getattr(result, ATTRIBUTE_OF_COLUMN.get(name, name), None) or getattr(result, name, None)
    value = by_agent.get(agent) if isinstance(by_agent, dict) else None
    if isinstance(value, list):
        return value[PROJECTS.index(entry) if entry in PROJECTS else int(entry or 0)]
    return value.get(entry) if isinstance(value, dict) else value


def find_differences(result, sweep_row):
    """Yield each column of the frame and of the sweep that differs from the attribute of its name."""
    compared = 0
    for row in result.to_frame("pyarrow").to_pylist():
        for column, cell in row.items():
            if (number := read_cell(result, column, row["agent"])) is not None:
                compared += 1
                if cell != pytest.approx(number, rel=1e-12):  # a payoff may be subtracted in another order
                    yield column
    assert compared >= 4
    shared = [name for name in sweep_row if hasattr(result, name) and name != "bytes"]  # lockstep has none
    assert {"rounds", "messages", "verdict"} <= set(shared)
    yield from (name for name in shared if sweep_row[name] != getattr(result, name))
    if sweep_row["welfare"] is not None and "welfare" not in shared:
        yield "welfare"


@pytest.mark.extended(but=["proportional-network"])
@pytest.mark.parametrize("case", CASES)
def test_a_name_has_one_number_everywhere_or_help_gives_the_reason(case):
    result = vicinal.run(build_scenario(case), lockstep=True, plot=False, warn=lambda text: None)
    assert result.passed
    stored = vicinal.open_run(result.run_dir)
    in_file = json.loads(Path(result.run_dir, "result.json").read_text())
    for name, number in json.loads(json.dumps(result.numbers)).items():
        assert in_file[name] == stored.numbers[name] == number, name
        assert getattr(stored, name) in (number, getattr(result, name)), name  # by id or by node
    for name in result.family._strategy_fields:
        assert getattr(stored, name) == getattr(result, name) != {}

    frame = result.to_frame("pyarrow").to_pylist()
    assert stored.to_frame("pyarrow").to_pylist() == frame
    cells = {row["agent"]: row for row in frame}
    for row in csv.DictReader(io.StringIO(stored.to_csv())):
        for column, text in row.items():
            cell = cells[row["agent"]][column]
            assert (float(text) if isinstance(cell, float) else text) == (
                cell if isinstance(cell, float) else str("" if cell is None else cell)
            ), column

    table = vicinal.sweep(build_scenario(case), seeds=1, lockstep=True, library="pyarrow", progress=False)
    (sweep_row,) = table.to_pylist()
    assert sweep_row["distance"] == result.numbers.get("allocation_error", sweep_row["distance"])
    documented = {name: words for (owner, name), words in DOCUMENTED.items() if owner == case}
    assert set(find_differences(result, sweep_row)) == documented.keys()

    shown = " ".join(pydoc.render_doc(stored).split())
    assert [words for words in documented.values() if words not in shown] == []
    explained = {name for entry in list_attribute_entries(result.family) for name in entry.names}
    assert {*result.numbers, *result.family._strategy_fields} - explained - {"recorded_names"} == set()


def test_help_explains_only_the_attributes_of_the_mechanism_that_ran():
    result = vicinal.run(build_scenario("vcg"), lockstep=True, plot=False)
    shown = pydoc.render_doc(result)
    assert "imbalance: the sum of the VCG taxes" in shown
    assert "imbalance: |sum of taxes|" not in shown  # the market's, which the payments replace
    assert "price_search" not in shown  # this run had none
    assert "final_messages: agent" in shown
    assert "stopped_unsatisfied: the number" in shown  # what every result has
    assert "VCG" not in pydoc.render_doc(vicinal.Result)


def test_help_explains_the_numbers_of_a_users_judge():
    class Counting(plugins.load_mechanism("consensus").__class__):
        def judge(self, run):
            """Count.

            Returns:
                heads: the number of
                    agents.
            """

    (entry, *inherited) = list_attribute_entries(Counting())
    assert (entry.names, entry.text) == (["heads"], "the number of agents.")
    assert ["values"] in [each.names for each in inherited]
