"""Test the markers that divide the suite into the core and the extended part, and name the promises."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.parts import MARKED, list_markers

ROOT = Path(__file__).parents[2]
MODULES = {
    "test_sound.py": """
@pytest.mark.extended(but=["2"])
@pytest.mark.parametrize("agents", [2, 20])
def test_ring(agents): ...

@pytest.mark.extended(only=["30"])
@pytest.mark.parametrize("agents", [3, 30])
def test_grid(agents): ...

@pytest.mark.extended("a large instance")
def test_large(): ...

@pytest.mark.extended("large instances")
@pytest.mark.parametrize("agents", [pytest.param(4000, marks=pytest.mark.slow), 40, 400])
def test_wheel(agents): ...

def test_plain(): ...
""",
    "test_stale.py": """
@pytest.mark.extended(but=["3"])
@pytest.mark.parametrize("agents", [2, 20])
def test_star(agents): ...
""",
    "test_unexplained.py": """
@pytest.mark.extended
def test_tree(): ...
""",
}


def collect(folder, markers):
    """Return what pytest prints when it collects the tests of ``MODULES`` that have these markers."""
    for name, text in MODULES.items():
        (folder / name).write_text("import pytest\n" + text)
    options = ["--collect-only", "-q", "-p", "tests.parts", "-m", markers]
    command = [sys.executable, "-m", "pytest", *options, f"--rootdir={folder}", str(folder)]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120).stdout


@pytest.fixture(scope="module")
def collected_core(tmp_path_factory):
    return collect(tmp_path_factory.mktemp("parts"), "not extended")


def test_a_test_without_a_case_in_the_core_lands_with_its_first_case(tmp_path):
    tests = re.findall(r"^test_sound.py::(.*)", collect(tmp_path, "first_case"), re.MULTILINE)
    assert tests == ["test_large", "test_wheel[40]"]


def test_the_core_has_the_listed_cases_and_the_unmarked_tests(collected_core):
    tests = re.findall(r"^test_sound.py::(.*)", collected_core, re.MULTILINE)
    assert tests == ["test_ring[2]", "test_grid[3]", "test_plain"]


def test_a_listed_case_must_exist(collected_core):
    assert "test_star: extended lists ['3']; expected some of ['2', '20']" in collected_core


def test_an_extended_test_needs_a_reason(collected_core):
    assert "test_tree: the marker extended needs a reason" in collected_core


@pytest.mark.parametrize("entry", [entry for entries in MARKED.values() for entry in entries])
def test_a_marked_folder_file_or_test_exists(entry):
    """A renamed test would otherwise drop out of ``.ci/run`` in silence."""
    name, _, test = entry.partition("::")
    path = ROOT / "tests" / name
    assert path.exists()
    assert not test or f"def {test}(" in path.read_text("utf-8")


@pytest.mark.parametrize(
    ("node_id", "markers"),
    [
        ("tests/released/test_released.py::test_a_program[232908d]", ["promise"]),
        ("tests/studies/sweep/test_sweep_call.py::test_a_sweep", ["promise"]),
        (f"tests/{MARKED['promise'][-1]}[dark]", ["promise"]),
        (f"tests/{MARKED['promise'][-1]}_more", []),
        ("tests/released_later/test_program.py::test_a_program", []),
        ("tests/docs/test_debug_guide.py::test_a_session", ["first_book"]),
    ],
)
def test_a_test_is_marked_by_its_folder_file_or_name(node_id, markers):
    assert list_markers(node_id) == markers
