"""A pytest plugin that fails the suite if one of vicinal's checks fails in no test of the core.

A check runs the same lines whether it passes or fails, so coverage cannot show that it is able to fail. This
plugin finds the places in the source that give a verdict, and watches which of them give a failing one:

- each ``measured(...)`` and ``Check(...)``, under each of its names;
- each ``Finding(...)`` of the conformance kit, and each ``count`` and ``see`` that leads to one.

It sees only the tests' own processes. ``make check`` and ``make test-all`` load it with ``-p``.
"""

import ast
import inspect
import math
import re
import sys
from dataclasses import dataclass, field
from functools import cache, wraps
from pathlib import Path
from weakref import WeakKeyDictionary

import pytest

from tests.package import list_source_files

Place = tuple[str, int]  # a file's real path, and a line

# Parsing only the files that match saves seconds.
MAY_GIVE_VERDICTS = re.compile(r"\b(measured\(|Check\(|Finding\(|WorstCase)")


def gives_verdict(call: ast.Call, *, uses_kit: bool) -> bool:
    """Return whether a call can give a failing verdict of its own."""
    function = ast.unparse(call.func)
    name = function.rpartition(".")[2]
    keywords = [keyword.value for keyword in call.keywords if keyword.arg in ("verdict", "number")]
    outcome = next(iter(call.args[1:2] + keywords), None)  # None for a copy, such as Check(**stored)
    if name == "measured":
        return outcome is not None
    if name == "Check":
        return outcome.value == "fail" if isinstance(outcome, ast.Constant) else outcome is not None
    if not uses_kit:
        return False
    if name == "Finding":
        return outcome is not None and ast.unparse(outcome) != "None"
    return name == "see" or (name == "count" and "worst" in function)


@dataclass
class Verdicts:
    """The places that give verdicts, and the names of the checks that passed and failed there."""

    places: set[Place] = field(default_factory=set)
    passed: set[tuple[Place, str]] = field(default_factory=set)
    failed: set[tuple[Place, str]] = field(default_factory=set)
    # The strings in the source. Any other name of a check was chosen by a test, in the role of a user.
    literals: set[str] = field(default_factory=set)

    def read_source(self, path: Path, *, is_constructor: bool) -> None:
        text = path.read_text("utf-8")
        self.literals.update(re.findall(r'"([\w -]+)"', text))
        if is_constructor or not MAY_GIVE_VERDICTS.search(text):
            return
        for node in ast.walk(ast.parse(text)):
            if isinstance(node, ast.Call) and gives_verdict(node, uses_kit="testing.report import" in text):
                self.places.add((str(path.resolve()), node.func.end_lineno))

    def list_never_failed(self) -> list[str]:
        named = {(at, name) for at, name in self.passed if at in self.places and name in self.literals}
        unnamed = self.places - {at for at, _ in named | self.failed}
        missing = (named - self.failed) | {(at, "") for at in unnamed}
        return [f"{path}:{line} {name}".rstrip() for (path, line), name in sorted(missing)]


class CheckWatcher:
    """Collects the verdicts of a session, including those of its xdist workers."""

    def __init__(self, config: pytest.Config) -> None:
        # Import late, so that conftest.py can configure NumPy's threads first.
        from vicinal.interface.checks import Check
        from vicinal.mechanisms.testing.report import Finding, WorstCase

        self.config = config
        self.verdicts = Verdicts()
        self.is_in_core = True
        self.never_failed: list[str] = []
        self._constructor_files = {inspect.getfile(Check), inspect.getfile(Finding)}
        self._largest_numbers = WeakKeyDictionary()  # WorstCase -> place -> number
        self._patch = pytest.MonkeyPatch()
        config.add_cleanup(self._patch.undo)
        self._call_after(Check, "__init__", self._note_check)
        self._call_after(Finding, "__init__", self._note_finding)
        self._call_after(WorstCase, "see", self._note_number)
        self._call_after(WorstCase, "count", lambda worst, reason: self._note_number(worst, 1.0, reason))
        self._call_after(WorstCase, "finding", self._note_conditions)
        if not hasattr(config, "workerinput"):
            for path in config.getoption("checks_in") or list_source_files():
                self.verdicts.read_source(path, is_constructor=str(path) in self._constructor_files)

    def _call_after(self, owner, name, observe):
        method = getattr(owner, name)

        @wraps(method)
        def observed(*args, **kwargs):
            result = method(*args, **kwargs)
            if self.is_in_core:
                observe(*args, **kwargs)
            return result

        self._patch.setattr(owner, name, observed)

    def _find_caller(self) -> Place:
        frame = sys._getframe()
        while frame.f_code.co_filename in (__file__, *self._constructor_files):
            frame = frame.f_back
        return resolve_path(frame.f_code.co_filename), frame.f_lineno

    def _note(self, place, name, *, has_failed):
        (self.verdicts.failed if has_failed else self.verdicts.passed).add((place, str(name)))

    def _note_check(self, check, *args, **kwargs):
        if check.verdict in ("pass", "fail"):
            self._note(self._find_caller(), check.name, has_failed=check.verdict == "fail")

    def _note_finding(self, finding, *args, **kwargs):
        if finding.number is not None:
            self._note(self._find_caller(), finding.law, has_failed=finding.broken)

    def _note_number(self, worst, number, reason):
        largest = self._largest_numbers.setdefault(worst, {})
        place = self._find_caller()
        largest[place] = max(largest.get(place, 0.0), math.inf if math.isnan(number) else number)

    def _note_conditions(self, worst, law, allowed):
        """Count a condition as failed only if it fails alone. Otherwise the verdict does not depend on it."""
        largest = self._largest_numbers.get(worst, {})
        violated = [place for place, number in largest.items() if number > allowed]
        for place in largest:
            self._note(place, law, has_failed=violated == [place])

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self, item):
        """Ignore extended tests. Their fixtures count, because the core may share them."""
        self.is_in_core = item.get_closest_marker("extended") is None
        try:
            return (yield)
        finally:
            self.is_in_core = True

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node):
        output = getattr(node, "workeroutput", {})  # a worker that crashed has none
        self.verdicts.passed |= output.get("passed_checks", set())
        self.verdicts.failed |= output.get("failed_checks", set())

    def pytest_sessionfinish(self, session, exitstatus):
        if hasattr(self.config, "workerinput"):
            self.config.workeroutput["passed_checks"] = self.verdicts.passed
            self.config.workeroutput["failed_checks"] = self.verdicts.failed
        elif exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED) and has_run_the_core(session):
            self.never_failed = self.verdicts.list_never_failed()
            if self.never_failed:
                session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter):
        if self.never_failed:
            terminalreporter.section("checks that fail in no test of the core", red=True)
            for line in self.never_failed:
                terminalreporter.line(line)
            terminalreporter.line("Add a test in which each of them fails; see tests/README.md.")


@cache
def resolve_path(path: str) -> str:
    return str(Path(path).resolve())


def has_run_the_core(session: pytest.Session) -> bool:
    """Return whether a session came to its end, and selected tests by nothing but the Makefile's markers."""
    selections = ("file_or_dir", "keyword", "deselect", "lf", "stepwise", "collectonly")
    return not session.shouldfail and not any(session.config.getoption(name, None) for name in selections)


def pytest_addoption(parser):
    parser.addoption("--checks-in", action="append", type=Path, help="watch this file instead of vicinal")


def pytest_configure(config):
    config.pluginmanager.register(CheckWatcher(config))
