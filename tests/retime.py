"""A pytest plugin that adds the slow tests of a run to ``costly.txt``, and drops those that are gone."""

from collections import defaultdict

from tests.cheap_half import KEPT, LIST, TESTS

MAX_SECONDS_PER_CASE = 0.15
_seconds = defaultdict(lambda: defaultdict(float))  # by test and case, with the fixtures


def pytest_runtest_logreport(report):
    test, _, case = report.nodeid.removeprefix("tests/").partition("[")
    _seconds[test][case] += report.duration


def update_entries(entries, seconds):
    """Return the new list, given the seconds of each case of each test."""
    slow = {
        test for test, cases in seconds.items() if sum(cases.values()) > MAX_SECONDS_PER_CASE * len(cases)
    }
    slow = {test for test in slow if test.partition("::")[0] not in KEPT}
    return sorted(filter(_exists, slow.union(entries)))


def _exists(entry):
    name, _, test = entry.partition("::")
    file = TESTS / name
    return file.is_file() and (not test or f"def {test}(" in file.read_text("utf-8"))


def pytest_sessionfinish(session):
    if not hasattr(session.config, "workerinput"):
        LIST.write_text("\n".join(update_entries(LIST.read_text("utf-8").split(), _seconds)) + "\n", "utf-8")
