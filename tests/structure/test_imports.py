"""The house: imports point one way, and nothing outside mechanisms/ knows which mechanisms there are."""

from __future__ import annotations

import ast
import functools
from pathlib import Path

import pytest

from vicinal.interface import plugins, registry

ROOT = Path(__file__).parents[2]
FLOORS = ("broker", "node", "mechanisms", "topologies", "runner")
# Within the runner, the ground first.
RUNNER = (
    ("errors",),
    ("record",),
    ("judge",),
    ("virtual", "launch", "show"),
    ("api", "testing", "pytest_plugin"),
    ("commands",),
)
# What families share; all other folders of mechanisms/ are families.
SHARED = {"game", "learning", "strategies", "testing"}
# Names that are words of their own: a key of JSON, a scale, an element of XML, a column of somebody's table.
WORDS = {"summary", "linear", "consensus", "network", "bandwidth"}


def modules(*folders):
    return sorted(path for folder in folders for path in (ROOT / folder).rglob("*.py"))


def name_of(path):
    return "vicinal." + ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")


@functools.cache
def imports(path, late=True):
    """Modules of ours that a module imports when it runs; ``late``: inside functions, too."""
    found = set()
    todo = [ast.parse(path.read_text("utf-8"))]
    while todo:
        for node in ast.iter_child_nodes(todo.pop()):
            if isinstance(node, ast.If) and "TYPE_CHECKING" in ast.unparse(node.test):
                todo += node.orelse
            elif isinstance(node, ast.ImportFrom) and not node.level:
                found |= {f"{node.module}.{alias.name}" for alias in node.names}
            elif isinstance(node, ast.Import):
                found |= {alias.name for alias in node.names}
            elif late or not isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                todo.append(node)
    return frozenset(found)


def part(name, place):
    parts = name.split(".")
    return parts[place] if len(parts) > place else ""


def is_family(name):
    return part(name, 1) == "mechanisms" and (ROOT / "mechanisms" / part(name, 2) / "family.py").is_file()


@pytest.mark.parametrize("folder", FLOORS[:-1])
def test_what_lies_below_does_not_know_what_stands_on_it(folder):
    above = set(FLOORS[FLOORS.index(folder) + 1 :])
    wrong = [
        (name_of(path), name)
        for path in modules(folder)
        if not is_family(name_of(path))  # families stand on everything, and are found by name
        for name in imports(path, late=folder != "mechanisms")
        if name.startswith("vicinal.") and part(name, 1) in above
    ]
    # The conformance kit takes a scenario, and what a result was once called is asked of results.
    allowed = ("vicinal.mechanisms.testing", "vicinal._compat.results")
    assert [pair for pair in wrong if not pair[0].startswith(allowed)] == []


def test_in_the_runner_everything_stands_on_what_is_judged_and_recorded():
    floor = {name: k for k, names in enumerate(RUNNER) for name in names}
    wrong = []
    for path in modules("runner"):
        mine = floor.get(part(name_of(path), 2))
        for name in imports(path, late=False):
            other = floor.get(part(name, 2)) if name.startswith("vicinal.runner.") else None
            if mine is not None and other is not None and other > mine:
                wrong.append((name_of(path), name))
    assert wrong == []


def test_no_family_is_imported_or_named_outside_mechanisms():
    known = {*plugins.names(), *plugins.kinds()} - WORDS
    found = []
    for path in modules("broker", "node", "topologies", "runner"):
        found += [(name_of(path), name) for name in imports(path) if is_family(name)]
        for node in ast.walk(ast.parse(path.read_text("utf-8"))):
            if isinstance(node, ast.Constant) and node.value in known:
                found.append((name_of(path), node.value))
    assert found == []


@pytest.mark.parametrize("name", plugins.names())
def test_agents_import_neither_the_runner_nor_what_reads_scenarios(name):
    family = plugins.family(name)
    contract = {"mechanism": name}
    todo = [
        life or registry.life_of(contract, free=mode == "free") for mode, life in family.protocols.items()
    ]
    todo, seen, heavy = [life.partition(":")[0] for life in todo], set(), []
    while todo:
        module = todo.pop()
        path = ROOT / Path(*module.split(".")[1:])
        path = path / "__init__.py" if path.is_dir() else path.with_suffix(".py")
        if module in seen or not module.startswith("vicinal.") or not path.is_file():
            continue
        seen.add(module)
        for one in imports(path, late=False):
            heavy += [(module, one)] if one.startswith(plugins.HEAVY) or one.startswith("asyncio") else []
            todo += [one, one.rpartition(".")[0]]
    assert heavy == []


def test_no_folder_of_the_runner_is_named_like_a_module_in_it():
    assert {path.stem for path in (ROOT / "runner").glob("*.py")} & {
        path.name for path in (ROOT / "runner").iterdir() if path.is_dir()
    } == set()
