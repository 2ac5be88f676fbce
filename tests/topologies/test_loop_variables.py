"""Only the variables that a loop can change are suspects, with source text or without, as at a prompt."""

import linecache
from math import log

import pytest

import vicinal
from vicinal.interface.errors import Invalid
from vicinal.node._user_code.importable import assign_import_path
from vicinal.node._user_code.loop_variables import check_loop_variables

FACTORY = "def utility(weight):\n    return lambda q: weight * log(1 + q) - {0} * q\n"
LOOP = "utilities = []\nfor w in (1, 2):\n    utilities.append(lambda q: w * log(1 + q) - COST * q)\n"


def list_suspects(utilities):
    paths = {str(agent): [assign_import_path(function)] for agent, function in enumerate(utilities)}
    return [notice.split("last value of ")[1].partition(";")[0] for notice in check_loop_variables(paths)]


def define(source, filename="<stdin>"):
    namespace = {"__name__": "__main__", "log": log, "COST": 1.0, "cost": 1.0, "list_suspects": list_suspects}
    exec(compile(source, filename, "exec"), namespace)
    return namespace


@pytest.mark.parametrize("is_running", [True, False], ids=["piped", "typed"])
@pytest.mark.parametrize(
    ("source", "suspects"),
    [
        (FACTORY.format("COST") + "utilities = [utility(2), utility(3)]\n", []),
        (FACTORY.format("cost") + "utilities = [utility(w) for w in (2, 3)]\n", []),
        ("utilities = [lambda q, w=w: w * log(q) - COST for w in (2, 3)]\n", []),
        ("utilities = [lambda q: w * log(q) for w in (2, 3)]\n", ["w"]),
        ("utilities = []\nfor f in (log, abs):\n    utilities.append(lambda q: f(q))\n", ["f"]),
        (LOOP, ["w"]),
    ],
)
def test_constants_and_functions_are_no_suspects(source, suspects, is_running):
    if is_running:
        assert define(source + "found = list_suspects(utilities)")["found"] == suspects
    else:
        assert list_suspects(define(source)["utilities"]) == suspects


@pytest.mark.parametrize(
    ("source", "suspects"),
    [
        ("found = list_suspects([lambda q, w=w: w * q - cost for w in (2, 3)])", []),
        ("for cost in (1, 2):\n    found = list_suspects([lambda q, w=w: w * q - cost for w in (2, 3)])", []),
        (LOOP.replace("w", "W") + "found = list_suspects(utilities)", ["W"]),
    ],
)
def test_a_running_script_shows_its_loops_whatever_the_names(source, suspects):
    assert define(source)["found"] == suspects


BUILD = "def build(w):\n    return [lambda q, i=i: w[i] * log(q) for i in (0, 1)]\n"
READ_GLOBAL = "w = [2, 3]\nutilities = [lambda q, i=i: w[i] * log(q) for i in (0, 1)]\n"
SHOW = "def show(weights):\n    {}\n    for w in weights:\n        print(lambda: w)\n"


@pytest.mark.parametrize("has_source", [True, False], ids=["file", "piped"])
@pytest.mark.parametrize(
    ("source", "suspects"),
    [
        (BUILD + SHOW.format("pass") + "utilities = build([2, 3])\n", []),
        (BUILD + "for w in (1, 2):\n    pass\nutilities = build([2, 3])\n", []),
        (READ_GLOBAL + SHOW.format("pass"), []),
        (READ_GLOBAL + SHOW.format("global w"), ["w"]),
        (READ_GLOBAL + "for w in ([1, 2], [3, 4]):\n    pass\n", ["w"]),
    ],
)
def test_a_loop_over_a_namesake_is_no_suspect(source, suspects, has_source, tmp_path):
    script = tmp_path / "script.py"
    script.write_text(source + "found = list_suspects(utilities)")
    assert define(script.read_text(), str(script) if has_source else "<stdin>")["found"] == suspects


@pytest.mark.parametrize(
    "source",
    [
        "utilities = []\nfor k in (1, 2):\n    utilities.append(lambda q: sum(k * w * q for w in (1, 2)))\n",
        "utilities = []\nfor k in (1, 2):\n    utilities.append(lambda q: (lambda: k * q)())\n",
        "utilities = [lambda q: sum(k * w * q for w in (1, 2)) for k in (1, 2)]\n",
    ],
)
def test_nested_code_that_reads_a_loop_variable_is_refused(source, tmp_path):
    script = tmp_path / "script.py"
    script.write_text(source)
    with pytest.raises(Invalid, match="last value of k"):
        list_suspects(define(source, str(script))["utilities"])


@pytest.mark.parametrize("line", ["from __future__ import annotations", "global w"])
def test_a_cell_need_not_compile_as_a_whole(line, tmp_path):
    """A notebook compiles one statement at a time, and so allows these lines in the middle of a cell."""
    cell = tmp_path / "cell.py"
    cell.write_text(f"{READ_GLOBAL}{line}\n")
    assert list_suspects(define(READ_GLOBAL, str(cell))["utilities"]) == []
    cell.write_text(f"{LOOP}{line}\n")
    linecache.checkcache(str(cell))
    with pytest.raises(Invalid, match="last value of w"):
        list_suspects(define(LOOP, str(cell))["utilities"])


SHARES = """
utilities, total, weights, named = [], 0, [], {{}}
for w in (1, 2):
    {step}
    utilities.append(lambda q, w=w: sum(w / {whole} * log(q * luck) for luck in (1, 2)))
"""


@pytest.mark.parametrize(
    ("step", "whole", "suspects"),
    [
        ("total += w", "total", ["total"]),
        ("total = total + w", "total", ["total"]),
        ("weights += [w]", "sum(weights)", []),
        ("named |= {str(w): w}", "sum(named.values())", []),
        ("weights = weights + [w]", "sum(weights)", ["weights"]),
    ],
)
def test_a_total_is_not_refused_and_one_growing_object_is_no_suspect(step, whole, suspects, tmp_path):
    script = tmp_path / "script.py"
    script.write_text(SHARES.format(step=step, whole=whole))
    assert list_suspects(define(script.read_text(), str(script))["utilities"]) == suspects


def test_utilities_that_divide_by_a_total_get_shares_in_proportion_to_their_weights():
    utilities, total = {}, 0
    for name, w in {"a": 1, "b": 2, "c": 3}.items():
        total += w
        utilities[name] = lambda x, w=w: sum(w / total * log(x * luck) for luck in (1, 2))  # noqa: B023
    inputs = {"utilities": utilities, "capacities": [12]}
    result = vicinal.run([("a", "b"), ("b", "c")], "private-goods", lockstep=True, out=False, **inputs)
    assert result.passed
    assert [x for (x,) in result.allocation.values()] == pytest.approx([2, 4, 6], abs=1e-4)
