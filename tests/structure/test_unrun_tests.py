"""Test the plugin that requires every test to run a case."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.unrun_tests import EXEMPT

ROOT = Path(__file__).parents[2]
RUN = """
@pytest.mark.parametrize("agents", [pytest.param(2, marks=pytest.mark.skip), 3])
def test_partly_skipped(agents): ...

@pytest.mark.xfail
def test_known_to_fail(): assert False

@pytest.mark.slow
def test_on_request(): ...
"""
UNRUN = """
@pytest.mark.left_out
def test_deselected(): ...

@pytest.mark.parametrize("agents", [2, 3])
def test_skipped(agents): pytest.skip()
"""
SKIPPED_FILE = 'pytest.importorskip("a_missing_package")'


def run_suite(folder, files, *options):
    """Return the exit code of a suite in which no test fails, and the tests that it reports."""
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(f"import pytest\n{text}")
    markers = "not slow and not left_out"
    command = [sys.executable, "-m", "pytest", "-p", "tests.unrun_tests", "-m", markers, *options]
    settings = {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(
        command, cwd=folder, env=os.environ | settings, capture_output=True, text=True, timeout=200
    )
    report = done.stdout.partition("tests of which no case has run")[2]
    return done.returncode, re.findall(r"^test_\S+$", report, re.MULTILINE)


def test_the_tests_that_run_on_no_worker_fail_the_suite(tmp_path):
    files = {"test_a.py": RUN, "test_b.py": UNRUN, "test_c.py": SKIPPED_FILE}
    unrun = ["test_b.py::test_deselected", "test_b.py::test_skipped", "test_c.py"]
    assert run_suite(tmp_path, files, "-p", "xdist.plugin", "-n", "2") == (1, unrun)


def test_a_suite_passes_if_only_exempt_tests_have_not_run(tmp_path):
    assert run_suite(tmp_path, {"test_a.py": RUN, "interface/test_pytorch.py": SKIPPED_FILE}) == (0, [])


@pytest.mark.parametrize("entry", EXEMPT)
def test_an_exempt_file_or_test_exists(entry):
    name, _, test = entry.partition("::")
    assert f"def {test or 'test_'}" in (ROOT / "tests" / name).read_text("utf-8")
