"""Test that `make test-changed` finds the tests of a source file."""

import re
import sys

import pytest

from tests.changed import ELSEWHERE, ROOT, TESTS_OF_COMMAND, find_tests, plan_sessions
from tests.missing_packages import find_missing_package
from vicinal.mechanisms.testing import undetected_alterations

# These folders test the same source as their parent, and run with it.
PART_OF_PARENT = {"docs/libraries", "mechanisms/goods/reference", "results/judge/oracles"}


@pytest.fixture(scope="module")
def tests_by_source():
    packages = ("vicinal", "node", "broker", "topologies")
    files = [file.relative_to(ROOT) for package in packages for file in (ROOT / package).rglob("*.py")]
    return {source: find_tests(source) for source in (*files, *ELSEWHERE)}


def test_every_source_file_has_tests(tests_by_source):
    assert [source for source, tests in tests_by_source.items() if not tests] == []


def test_every_folder_of_tests_belongs_to_some_source(tests_by_source):
    folders = {file.parent.relative_to(ROOT) for file in (ROOT / "tests").rglob("test_*.py")}
    missed = {path.relative_to("tests").as_posix() for path in folders.difference(*tests_by_source.values())}
    # tests/systems needs an installed package.
    assert missed == {*PART_OF_PARENT, "systems"}, "add a row to ELSEWHERE in tests/changed.py"


def test_the_paths_without_a_mirror_image_exist():
    paths = [*ELSEWHERE, *(f"tests/{tests}" for tests in (*ELSEWHERE.values(), *TESTS_OF_COMMAND.values()))]
    assert [path for path in paths if not (ROOT / path).exists()] == []


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("node/_driver/agent.py", {"node/driver"}),
        ("vicinal/_studies/sweep/planning/grid.py", {"studies/sweep"}),
        ("vicinal/runner/_virtual/simulated_agents.py", {"runner/virtual", "studies/simulate"}),
        ("vicinal/_cli/deploy_command.py", {"cli", "deploy"}),
        ("vicinal/_cli/plot_command.py", {"cli", "show/figures"}),
        ("node/_arrays/references.py", {"node", "runner/arrays"}),
        ("node/_process/async_agents/connected/storage.py", {"node/process", "deploy/connect"}),
        ("vicinal/_deploy/dask/__init__.py", {"deploy/dask"}),
        ("vicinal/mechanisms/trading/mechanism.py", {"mechanisms/trading", "mechanisms/test_vectorised.py"}),
    ],
)
def test_a_source_file_leads_to_its_tests(source, expected):
    assert {path.relative_to("tests").as_posix() for path in find_tests(source)} == expected


@pytest.mark.parametrize(
    ("recipe", "source"),
    [
        ("A graph generator", "topologies/_graphs/generators.py"),
        ("A scenario key", "vicinal/mechanisms/trading/_scenario/sections.py"),
        ("A gossip primitive", "node/consensus/_primitives/catalogue.py"),
        ("A baseline for averaging", "vicinal/averages.py"),
        ("A fault kind", "topologies/faults.py"),
        ("A condition for a judge", "vicinal/mechanisms/convex/_evaluation/conditions.py"),
        ("A valuation family", "node/utilities/_valuations.py"),
    ],
)
def test_following_a_recipe_selects_the_tests_that_it_names(recipe, source):
    sections = (ROOT / "CONTRIBUTING.md").read_text("utf-8").split("\n**")
    (text,) = (section for section in sections if section.startswith(recipe))
    named = [ROOT / name for name in re.findall(r"`(tests/\S+\.py)`", text)]
    selected = [ROOT / tests for tests in find_tests(source)]
    assert named
    assert all(file.is_file() for file in (ROOT / source, *named))
    assert [file for file in named if not any(map(file.is_relative_to, selected))] == []


def test_the_file_of_a_changed_module_s_name_runs_first_and_once():
    assert plan_sessions(["node/_driver/agent.py"]) == [
        ["tests/node/driver/test_agent.py"],
        ["tests/node/driver", "--ignore=tests/node/driver/test_agent.py"],
    ]


def test_a_module_that_only_a_distant_test_imports_selects_that_test():
    assert plan_sessions(["node/_user_code/loop_variables.py"])[0] == [
        "tests/topologies/test_loop_variables.py"
    ]


def test_a_module_that_many_tests_import_selects_only_its_own():
    selected = [path for session in plan_sessions(["vicinal/errors.py"]) for path in session]
    assert "tests/structure" in selected
    assert [path for path in selected if "tests/structure" not in path] == []


def test_an_edited_test_file_runs_first_and_once():
    assert plan_sessions(["topologies/_graphs/generators.py", "tests/topologies/test_graphs.py"]) == [
        ["tests/topologies/test_graphs.py"],
        ["tests/topologies", "--ignore=tests/topologies/test_graphs.py"],
    ]


@pytest.mark.parametrize(
    ("module", "expected"),
    [("absent_library", "absent_library"), ("vicinal.misspelt", None), ("numpy.misspelt", None)],
)
def test_only_an_absent_library_excuses_a_test(module, expected):
    error = ValueError("this needs an extra")
    error.__cause__ = ModuleNotFoundError(name=module)
    assert find_missing_package(error) == expected


def test_a_test_of_altered_outcomes_is_excused_without_cvxpy(monkeypatch):
    monkeypatch.setitem(sys.modules, "cvxpy", None)
    with pytest.raises(ValueError, match="cannot be checked") as caught:
        undetected_alterations(ROOT / "tests/released/9cfebd59/runs/adaptive")
    assert find_missing_package(caught.value) == "cvxpy"


def test_a_module_without_a_namesake_has_one_session_and_an_untested_file_none():
    assert plan_sessions(["node/_driver/__init__.py"]) == [["tests/node/driver"]]
    assert plan_sessions(["LICENSE"]) == []


def test_contributing_names_each_linked_file_by_its_path_in_the_package():
    text = (ROOT / "CONTRIBUTING.md").read_text("utf-8")
    named = re.findall(r"`((?:vicinal/)?(?:broker|node|topologies)/[^`]*)`", text)
    assert named
    assert [path for path in named if not (path.startswith("vicinal/") and (ROOT / path).exists())] == []
