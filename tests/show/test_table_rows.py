"""Test which rows and columns the terminal shows for large, asynchronous and disturbed runs."""

import io
import re
from pathlib import Path

import pytest
from rich.console import Console

from tests.runner.results import column, quantity, result_of, result_showing
from vicinal._functions.answer_check import ROUNDS_TO_TOLERANCE
from vicinal._show.outcome_text import format_outcome
from vicinal._show.result_table import print_result, result_sections
from vicinal.interface._run_data.component import Component
from vicinal.interface.checks import measured, shown, unchecked
from vicinal.node.protocol._rules.async_rules import ASYNC_MECHANISM

PASS = measured("fair", 0, 1, "")


def printed(result, **options):
    console = Console(file=io.StringIO(), width=200)
    print_result(result, console, **options)
    return " ".join(console.file.getvalue().split())


def rows(*columns, **stated):
    """Return the value and remark of each row, by name."""
    sections = result_sections(result_showing(*columns, **stated))
    return {row.name: f"{row.value} {row.remark}".strip() for _, section in sections for row in section}


def numbers(text):
    return [float(number) for number in re.findall(r"\d[\d.]*", text)]


def component(agents, unheard="", epoch=0, stranded=None):
    return Component(tuple(agents), tuple(unheard), epoch, 1, 20, stranded)


def with_periods(periods, **presentation):
    return result_showing(periods=periods, presentation={"extra_tables": [["periods"] * 2], **presentation})


@pytest.mark.parametrize(("size", "whole", "listed"), [(20, False, 20), (21, False, 10), (21, True, 21)])
def test_a_long_table_says_how_many_rows_it_omits(size, whole, listed):
    outcome = result_showing(column("x", {f"a{k}": "cell" for k in range(size)}), n=size)
    for result in (outcome, with_periods([{"x": "cell"}] * size)):
        text = printed(result, agents=whole)
        assert text.count("cell") == listed
        assert re.findall(r"(\d+) more", text) == ([str(size - listed)] if listed < size else [])


@pytest.mark.parametrize(("width", "listed"), [(25, 3), (150, 1)])
def test_a_wide_table_says_how_many_columns_it_omits(width, listed):
    text = printed(with_periods([{name: name * width for name in "pqrst"}]))
    assert [name for name in "pqrst" if name * width in text] == list("pqrst"[:listed])
    assert f"and {5 - listed} more columns" in text


@pytest.mark.parametrize(
    ("width", "heading"),
    [
        (25, "period price p price q (EUR) (EUR) x"),
        (20, "period load p price p price q (kW) (EUR) (EUR) x"),
        (16, "period load p price p load q price q (kW) (EUR) (kW) (EUR) x"),
    ],
)
def test_a_wide_table_keeps_the_prices_first_and_then_their_loads(width, heading):
    names = ["period", "load.p", "price.p", "upper.p", "load.q", "price.q"]
    result = with_periods([dict.fromkeys(names, "x" * width)], units={"amount": "kW", "price": "EUR"})
    assert heading in printed(result)


@pytest.mark.parametrize(
    ("currency", "options", "has_utility", "has_summary"),
    [
        ("EUR", {"details": False}, False, True),
        ("", {"details": False}, True, True),
        ("EUR", {"details": False, "agents": True}, True, True),
        ("EUR", {"details": True}, True, False),
    ],
)
def test_the_brief_outcome_has_a_summary_and_no_utility_beside_bills(
    currency, options, has_utility, has_summary
):
    result = result_showing(
        column("tax", {"a": 2.0}, "payment"),
        quantities=[quantity("level", {"a": [77]})],
        presentation={"utility": {"a": 5.0}, "units": {"money": currency}},
    )
    text = printed(result, **options)
    assert ("utility" in text, "77" in text) == (has_utility, has_summary)


def test_a_failed_run_is_called_so_and_keeps_its_small_figures():
    stated = {"checks": [measured("fair", 1.5e-9, 1, "")], "outcome_summary": ["the tally"]}
    for unsatisfied in (0, 1):
        result = result_showing(column("x", {"a": 1}), stopped_unsatisfied=unsatisfied, **stated)
        text = printed(result, details=False)
        assert ("failed" in text) == ("1.5e-09" in text) == bool(unsatisfied)
        assert "the tally" in text


def test_only_a_run_without_verdicts_is_called_not_checked():
    assert "not checked" in printed(result_showing())
    assert "passed" not in printed(result_showing(checks=[PASS]))


def test_a_missing_outcome_is_explained_if_it_was_asked_for():
    assert "result.json" in printed(result_showing(), agents=True)
    assert not re.search("result.json|outcome", printed(result_showing()))


def test_the_record_has_the_path_under_which_the_user_sees_it():
    assert printed(result_showing(run_dir="inside"), called=Path("outside")).endswith("record: outside")


def test_the_table_of_final_values_has_the_optimum_of_each_agent():
    table = format_outcome(result_of(2, optimal_allocation={"n00": [7.0], "n01": [8.0]}), None)
    cells = {title: [row[k] for row in table.rows] for k, title in enumerate(table.header)}
    assert (cells["allocation"], cells["optimum"]) == (["1", "2"], ["7", "8"])


def test_a_row_has_the_flaw_of_its_check_or_the_lack_of_a_verdict():
    found = rows(checks=[measured("fair", 0, 1, "why", "a cheats"), unchecked("safe", "no data")])
    assert (found["fair"], found["safe"]) == ("0.0e+00 a cheats; why", "not checked no data")


@pytest.mark.parametrize(("mode", "clock"), [("virtual", "virtual"), ("processes", "real")])
def test_the_costs_to_the_tolerance_follow_its_rounds(mode, clock):
    checks = [PASS, shown(ROUNDS_TO_TOLERANCE, 7)]
    costs = {"bytes_to_tolerance": 640, "seconds_to_tolerance": 0.25}
    found = rows(checks=checks, expected=1, mode=mode, **costs)
    assert [numbers(text) for text in found.values()][1:4] == [[7], [640], [0.25]]
    assert clock in found["seconds to tolerance"]
    assert rows(checks=checks, expected=1) == rows(checks=checks, **costs) == rows(checks=checks)


@pytest.mark.parametrize(
    ("stated", "added"),
    [
        ({"components": [component("ab")]}, {}),
        ({"dropped": {"late": 3}}, {"late": [3]}),
        ({"retransmissions": 4}, {"retransmissions": [4]}),
        ({"restarts": 2}, {"restarts": [2, 0.2]}),
        ({"stalled": "since round 9"}, {"stalled": [9]}),
        ({"components": [component("abc", epoch=4)]}, {"components": [1, 3, 4]}),
        ({"components": [component("abc"), component("d")]}, {"components": [2, 3, 1, 0, 0]}),
        ({"components": [component("ab")], "died": ["7"]}, {"died": [1, 7], "components": [1, 2, 0]}),
        ({"components": [component("78", unheard="8")]}, {"result unknown": [8]}),
        ({"components": [component("78", stranded="too few")]}, {"no result": [7, 8]}),
    ],
)
def test_each_disturbance_adds_only_its_own_rows(stated, added):
    usual = {"agents", "rounds", "messages", "bytes", "wall time"}
    assert {name: numbers(text) for name, text in rows(**stated).items() if name not in usual} == added


@pytest.mark.parametrize(
    ("stated", "name", "expected"),
    [
        ({"play_rounds": 347}, "rounds", [347]),
        ({"synchrony": "free"}, "ticks", [347, 305]),
        ({"stopped_unsatisfied": 2}, "rounds", [347, 305, 2]),
        ({"synchrony": "free"}, "stopped in round", [346]),
        ({"stopped_in_round": 99}, "stopped in round", [99]),
        ({"mode": "virtual", "rounds": 100, "seconds": 0.5}, "virtual time", [500, 200]),
        ({"mode": "virtual", "seconds": 0.0}, "virtual time", [0]),
        ({"bytes": 400, "messages": 10}, "bytes", [400, 40]),
        ({"bytes": 390, "messages": 10}, "bytes", [390]),
    ],
)
def test_a_row_on_the_network_has_only_numbers_that_mean_something(stated, name, expected):
    assert numbers(rows(**stated)[name]) == expected


def test_the_rounds_of_a_lottery_are_not_confused_with_its_decisions():
    assert "305 decisions" in rows(column("tokens", {}), column("chance", {}, "lottery"))["rounds"]
    assert "decisions" not in rows(column("tokens", {}))["rounds"]


def async_rows(returned=(), ended_at=4.0, **stated):
    return rows(
        mechanism=ASYNC_MECHANISM, async_tick_seconds=0.1, returned=returned, ended_at=ended_at, **stated
    )


def test_async_agents_are_described_in_seconds_and_include_those_that_are_down():
    found = async_rows("abc", messages=10, bytes=600, components=[component("abcde67", unheard="67")])
    assert {name: numbers(text) for name, text in found.items()} == {
        "agents": [7, 8],
        "down at the end": [2, 6, 7],
        "duration": [4, 3],
        "messages": [10, 2.5],
        "bytes": [600, 60],
    }


def test_async_agents_that_end_at_once_have_no_rates():
    found = async_rows(ended_at=0.0, messages=0, bytes=0, mode="virtual")
    assert {name: numbers(text) for name, text in found.items()} == {
        "agents": [5, 8],
        "virtual time": [0],
        "messages": [0],
        "bytes": [0],
    }


def test_a_list_has_an_ellipsis_exactly_if_it_is_cut():
    for count in range(1, 11):
        agents = [f"@{k}" for k in range(count)]
        found = rows(left=agents, components=[component(range(77))] * count)
        found |= async_rows(components=[component(agents, agents)])
        for name, item in (("left", "@"), ("down at the end", "@"), ("components", "77")):
            assert ("..." in found[name]) == (found[name].count(item) < count)


def test_the_periods_follow_the_bills():
    tables = {"tables": [["bills", "bills"], ["periods", "periods"]]}
    result = result_showing(presentation=tables, bills={"a": {"total": 66}}, periods=[{"load": 77}])
    assert "outcome agent total a 66 periods load 77" in printed(result)
