"""Test that the table of a run of a user's function says nothing twice."""

import io

import pytest
from rich.console import Console

import vicinal
from vicinal._show.result_table import print_result, result_sections
from vicinal.mechanisms import Say


def halve(config):
    for k in range(30):
        yield Say(0, record={"estimate": 4 + 2.0**-k})
    return 4


def run(agents):
    path = [(k, k + 1) for k in range(agents - 1)]
    return vicinal.run(path, halve, expected=4, lockstep=True)


def test_checks_and_measurements_have_their_own_headings():
    sections = {title: [row.name for row in rows] for title, rows in result_sections(run(2), brief=True)}
    assert sections["checks"] == ["expected"]
    assert sections["measurements"][:2] == ["rounds to tolerance", "bytes to tolerance"]
    assert sections["graph: network"] == ["agents", "rounds", "messages", "wall time"]


@pytest.mark.parametrize(("agents", "is_summarised"), [(2, False), (21, True)])
def test_the_values_are_summarised_only_if_some_agents_are_not_listed(agents, is_summarised):
    console = Console(file=io.StringIO())
    print_result(run(agents), console, details=False)
    assert ("estimate: 4" in console.file.getvalue()) == is_summarised
