"""Test the cells, names and units of the table of a run's outcome."""

import math
from dataclasses import replace

import pytest

from tests.results.judge.altered_runs import build_scenario, play_whole
from tests.results.judge.made_up_runs import Echo, make_up_run
from vicinal._results.judge.outcome_table import (
    UNMATCHED,
    build_outcome_table,
    compute_utilities,
    describe_columns,
    index_by_node,
    tabulate_quantities,
)
from vicinal._results.judge.result import get_units
from vicinal._results.judge.units import Units, add_unit
from vicinal.interface.legend import Quantity
from vicinal.interface.outcome import Column, ColumnLayout, OutcomeSpec
from vicinal.topologies._python_api.from_python import scenario_from_arguments

MARKET = OutcomeSpec(payment=Column("tax"), extra=(Column("price"), Column("bid")))


def list_entries(table):
    return {column.name: column.entries for column in table.named}


@pytest.mark.parametrize(
    ("layout", "value", "cells"),
    [
        ({}, None, {}),
        ({}, 2.0, {"": 2.0}),
        ({}, [2.0], {"": 2.0}),
        ({}, [2.0, 3.0], {"0": 2.0, "1": 3.0}),
        ({}, {"road": 2.0}, {"road": 2.0}),
        ({"names": ["x", "y", "x"]}, [1, 2, 3], {"x (1)": 1, "y": 2, "x (3)": 3}),
        ({"kind": "choice", "names": ["x", "y"]}, 1, {"": "y"}),
        ({"kind": "choice", "names": ["x", "y"]}, 2, {"": UNMATCHED}),
        ({"kind": "actions", "own_names": {"a": ["x", "y"]}}, [1.0, 0.0], {"1": "y", "2": "x"}),
        ({"kind": "lottery", "names": ["y", "x"]}, [0.25, 0.75], {"y": 0.25, "x": 0.75}),
        ({"kind": "lottery", "names": ["x"]}, [0.25, 0.25, 0.5], {"x": 0.25, UNMATCHED: 0.75}),
        ({"kind": "lottery", "names": ["x", UNMATCHED]}, [0.25, 0.75], {"x": 0.25, UNMATCHED: 0.75}),
        ({"kind": "lottery", "names": ["x", UNMATCHED]}, [1.0], {"x": 1.0, UNMATCHED: 0.0}),
        (
            {"kind": "lottery", "names": ["d", "c", "b"], "of_agents": True},
            [0.1, 0.2, 0.3, 0.4],
            {"Ann": 0.2, "b: Bo": 0.3, "d: Bo": 0.1, UNMATCHED: 0.4},
        ),
    ],
)
def test_the_cells_of_a_value(layout, value, cells):
    presentation = {
        "declared": [["x", "x"]],
        "payment": None,
        "layout": [{"name": "x", "key": "x", **layout}],
        "labels": {"b": "Bo", "c": "Ann", "d": "Bo"},
    }
    table = build_outcome_table(presentation, {"x": {"a": value}})
    assert [cell for column in table.named for cell in column.row("a").items()] == list(cells.items())


def test_goods_name_the_allocation_and_the_price():
    numbers = {name: {"a": [1.0, 2.0]} for name in ("allocation", "price", "bid")} | {"tax": {"a": 3.0}}
    table = build_outcome_table(describe_columns(MARKET, ["gas", "oil"]), numbers)
    assert [(column.kind, list(column.entries)) for column in table.named] == [
        ("amounts", ["gas", "oil"]),
        ("amounts", ["gas", "oil"]),
        ("amounts", ["0", "1"]),
        ("payment", [""]),
    ]


def test_roles_and_payoffs_are_shown_for_the_agents_that_have_them():
    presentation = describe_columns(MARKET) | {"utility": {"a": 5.0, "b": 7.0}, "roles": {"b": "seller"}}
    assert list_entries(build_outcome_table(presentation, {"tax": {"a": 2.0, "b": None}})) == {
        "role": {"": {"b": "seller"}},
        "tax": {"": {"a": 2.0}},
        "utility": {"": {"a": 5.0, "b": 7.0}},
        "payoff": {"": {"a": 3.0}},
    }


def test_a_declared_column_replaces_the_derived_one():
    presentation = describe_columns(replace(MARKET, extra=(Column("payoff"),))) | {"utility": {"a": 5.0}}
    table = build_outcome_table(presentation, {"tax": {"a": 2.0}, "payoff": {"a": 9.0}})
    assert [column.row("a") for column in table.named if column.name == "payoff"] == [{"": 9.0}]


def test_an_agent_without_a_finite_utility_has_none():
    allocation = {"a1": [2.0], "a2": [], "a3": [-math.inf]}
    assert compute_utilities(play_whole("clarke").loaded, {"allocation": allocation}).keys() == {"a1"}


def test_the_utility_of_a_device_is_its_negative_cost():
    result = play_whole("clearing").judge()
    assert result.presentation["utility"] == {agent: -cost for agent, cost in result.costs.items()}


def test_only_the_final_values_of_agents_stand_in_for_an_outcome():
    quantities = [
        Quantity("x", "", "", "", {"a": [1.0]}),
        Quantity("recorded", "", "", ""),
        Quantity("load", "", "", "", {"road": [2.0]}, of="link"),
    ]
    assert tabulate_quantities(quantities).rows == {"a": {"x": [1.0]}}


def test_only_values_by_agent_can_be_looked_up_by_node():
    numbers = index_by_node({"tax": {"n1": 2.0}, "other": {"n1": 3.0, "road": 4.0}}, {"n1": 1, "n2": 2})
    assert numbers["tax"][1] == 2.0
    for name, node in [("tax", 2), ("tax", 3), ("other", 1)]:
        with pytest.raises(KeyError, match=f"^{node}$"):
            numbers[name][node]


@pytest.mark.parametrize(
    ("declared", "price"),
    [
        ({"amount": "kWh", "money": "EUR"}, "EUR/kWh"),
        ({"amount": "kWh", "money": "EUR", "price": "ct"}, "ct"),
        ({"amount": "kWh"}, ""),
    ],
)
def test_prices_are_in_money_per_amount_by_default(declared, price):
    loaded = scenario_from_arguments(build_scenario("clarke") | {"units": declared})
    result = replace(play_whole("clarke"), loaded=loaded).judge()
    assert get_units(result) == Units(**declared | {"price": price})


def test_each_column_and_quantity_has_the_unit_of_its_kind():
    units = Units("kW", "EUR", "ct")
    titles = [add_unit(name, units.of_column(name)) for name in ("load.cable", "price", "tax", "role")]
    assert titles == ["load.cable (kW)", "price (ct)", "tax (EUR)", "role"]
    quantities = [
        Quantity("fee", "fees", "", "money; paid", money=True),
        Quantity("load", "loads", "", "fraction", of="link"),
        Quantity("quote", "prices", "", "money", of="link"),
    ]
    assert [units.label(quantity).unit for quantity in quantities] == ["EUR; paid", "fraction", "ct"]


def lay_out(game, components):
    return [
        ColumnLayout("day", "day", "choice", ["Monday"]),
        ColumnLayout("use", "use", names=["gas", "oil"]),
    ]


class LaidOut(Echo):
    outcome = OutcomeSpec(allocation=Column("use"), payment=None, table_layout=f"{__name__}:lay_out")


def test_the_goods_are_named_by_the_scenario_or_else_by_the_layout_of_amounts(monkeypatch):
    run = make_up_run(LaidOut, use=[1.0, 2.0])
    assert run.judge().presentation["names"] == {"good": ["gas", "oil"]}
    assert "good" not in play_whole("apex-matching").judge().presentation["names"]
    monkeypatch.setattr(type(run.loaded.environment), "name_outcome_entries", lambda *_: {"hour": ["8", "9"]})
    assert run.judge().presentation["names"] == {"hour": ["8", "9"]}
