"""A pytest plugin that fails the suite if a test function has run none of its cases.

A test that nobody runs goes out of date. It may have been deselected, or skipped for a program that is
missing. Only ``.ci/run`` installs all those programs, so only it loads this plugin.
"""

import pytest

from tests.failing_checks import has_run_the_core
from tests.parts import is_listed, is_on_request

# Besides the tests that run on request, these folders, files and tests need more than .ci/run has.
EXEMPT = [
    # Firefox.
    "show/page/test_lecture.py::test_firefox_draws_and_steps_the_page",
    # The Python environment of `make test-large-libraries`.
    "docs/libraries/test_large_libraries.py",
    "interface/test_pytorch.py",
]


def name_function(node_id: str) -> str:
    """Return the id of a case without its parameters."""
    return node_id.partition("[")[0]


class RunWatcher:
    """Compares the tests that a session and its xdist workers have collected with those that have run."""

    def __init__(self, config: pytest.Config) -> None:
        self.config = config
        self.collected: set[str] = set()
        self.ran: set[str] = set()
        self.unrun: list[str] = []

    def pytest_itemcollected(self, item):
        if not is_on_request(item):
            self.collected.add(name_function(item.nodeid))

    def pytest_collectreport(self, report):
        if report.skipped:  # a whole file or folder
            self.collected.add(report.nodeid)

    def pytest_runtest_logreport(self, report):
        if report.when == "call" and (not report.skipped or hasattr(report, "wasxfail")):
            self.ran.add(name_function(report.nodeid))

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node):
        output = getattr(node, "workeroutput", {})  # a worker that crashed has none
        self.collected |= output.get("collected_tests", set())

    def pytest_sessionfinish(self, session, exitstatus):
        if hasattr(self.config, "workerinput"):
            self.config.workeroutput["collected_tests"] = self.collected
        elif exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED) and has_run_the_core(session):
            self.unrun = sorted(test for test in self.collected - self.ran if not is_listed(test, EXEMPT))
            if self.unrun:
                session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter):
        if self.unrun:
            terminalreporter.section("tests of which no case has run", red=True)
            for test in self.unrun:
                terminalreporter.line(test)
            terminalreporter.line("Let .ci/run install what each needs, or delete it; see tests/README.md.")


def pytest_configure(config):
    config.pluginmanager.register(RunWatcher(config))
