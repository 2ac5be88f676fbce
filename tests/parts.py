"""Divide the suite into the core and the extended part, and mark the tests that every landing runs.

A test belongs to the core unless it has the marker ``extended``. With a reason, the marker fits a module, a
test or a ``pytest.param``. With ``only=[...]`` it applies to the cases with these ids, and with ``but=[...]``
to all others; the remaining cases check the test's claim in the core.

``.ci/run`` also runs the extended tests that have the marker ``promise`` or ``first_book``. A test without a
case in the core gets the marker ``first_case`` on its first one, so that ``.ci/run`` runs every test.
"""

from collections.abc import Iterable

import pytest

# The markers of tests that run only on request.
ON_REQUEST = ("slow", "docker", "kubernetes", "machines")

# Marker -> the folders, files and single tests that get it.
MARKED = {
    # The documented calls work, and stored data opens whole.
    "promise": [
        "released",
        "standing/wire",
        "structure/test_wheel.py",
        "runner/check/test_moved_runs.py",
        "deploy/test_lab.py",
        "deploy/test_project_writer.py",
        "studies/sweep/test_added_columns.py",
        "studies/sweep/test_stored_table.py",
        "studies/sweep/test_sweep_call.py",
        "runner/test_run_call.py",
        "topologies/test_peoples_files.py",
        "show/page/test_time_view.py::test_stored_traces_show_no_state_of_an_earlier_epoch_and_each_outage_once",
    ],
    # The blocks of the first book that docs/test_code_blocks.py cannot run. That file marks its own cases.
    "first_book": ["docs/test_broker_page.py", "docs/test_connect_guide.py", "docs/test_debug_guide.py"],
}


def is_listed(node_id: str, entries: Iterable[str]) -> bool:
    """Return whether a test is one of these folders, files and tests below ``tests``, or lies in one."""
    test = node_id.removeprefix("tests/").partition("[")[0]
    return any(test == entry or test.startswith((f"{entry}/", f"{entry}::")) for entry in entries)


def list_markers(node_id: str) -> list[str]:
    """Return the markers that ``MARKED`` gives to a test, by its id relative to the checkout."""
    return [marker for marker, entries in MARKED.items() if is_listed(node_id, entries)]


def is_on_request(case: pytest.Item) -> bool:
    return any(case.get_closest_marker(marker) for marker in ON_REQUEST)


def pytest_itemcollected(item: pytest.Item) -> None:
    for marker in list_markers(item.nodeid):
        item.add_marker(marker)
    # Agents may report to a test in its variables. The manual's code must pass as it does for a user.
    if not (item.get_closest_marker("shared_state") or item.get_closest_marker("first_book")):
        item.add_marker(pytest.mark.vicinal_ignore("shared-state", "undeclared-variable"))


def unmark_core_cases(cases: list[pytest.Function], marker: pytest.Mark) -> None:
    """Remove a marker with ``only`` or ``but`` from the cases of a test to which it does not apply."""
    lists_core = "but" in marker.kwargs
    listed = marker.kwargs["but" if lists_core else "only"]
    ids = [case.callspec.id for case in cases]
    # Versions of pytest join the parameters of fixtures in different orders.
    by_parts = {frozenset(name.split("-")): name for name in ids}
    listed = [name if name in ids else by_parts.get(frozenset(name.split("-")), name) for name in listed]
    if not listed or not set(listed) <= set(ids):
        pytest.fail(
            f"{cases[0].originalname}: extended lists {listed}; expected some of {ids}", pytrace=False
        )
    for case in cases:
        if (case.callspec.id in listed) == lists_core:
            case.own_markers.remove(marker)


def require_reason(test: pytest.Function) -> None:
    """Fail the collection if the whole test is marked ``extended`` without a reason."""
    for marker in test.iter_markers("extended"):
        if not marker.args and not marker.kwargs:
            pytest.fail(f"{test.name}: the marker extended needs a reason", pytrace=False)


def mark_first_case(cases: list[pytest.Function]) -> None:
    """Give the marker ``first_case`` to the first case of a test, if the core has none."""
    cases = [case for case in cases if not is_on_request(case)]
    if cases and all(case.get_closest_marker("extended") for case in cases):
        cases[0].add_marker("first_case")


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem():
    """Apply the marker while all cases of a test are known, before ``-k`` or a node id selects some."""
    collected = yield
    if isinstance(collected, list) and collected:
        for marker in list(collected[0].iter_markers("extended")):
            if marker.kwargs:
                unmark_core_cases(collected, marker)
        for test in collected:
            require_reason(test)
        mark_first_case(collected)
    return collected
