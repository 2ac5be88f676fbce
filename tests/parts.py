"""Divide the suite into the core, which ``make check`` runs, and the extended part.

A test belongs to the core unless one of these markers applies to it:

``extended(reason)``
    The reason says why the core does without the test. The marker fits a module, a test or a
    ``pytest.param``.
``further_cases(core=[...])`` or ``further_cases(extended=[...])``
    Some cases of the test check its claim in the core, and the others are extended. The marker lists the ids
    of either group.
"""

from __future__ import annotations

import pytest


def mark_further_cases(cases: list[pytest.Function]) -> None:
    """Mark the cases of one test as ``extended``, as its marker ``further_cases`` says."""
    marker = cases[0].get_closest_marker("further_cases")
    if marker is None:
        return
    lists_core = "core" in marker.kwargs
    listed = marker.kwargs["core" if lists_core else "extended"]
    ids = [case.callspec.id for case in cases]
    if not listed or not set(listed) <= set(ids):
        message = f"{cases[0].originalname}: further_cases lists {listed}; expected some of {ids}"
        pytest.fail(message, pytrace=False)
    core = set(listed) if lists_core else set(ids) - set(listed)
    for case in cases:
        if case.callspec.id not in core:
            case.add_marker(pytest.mark.extended("further cases"))


def require_reason(test: pytest.Function) -> None:
    """Fail the collection if the test is marked ``extended`` without a reason."""
    for marker in test.iter_markers("extended"):
        if not marker.args:
            pytest.fail(f"{test.name}: the marker extended needs a reason", pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem():
    """Apply the markers while all cases of a test are known, before ``-k`` or a node id selects some."""
    collected = yield
    if isinstance(collected, list) and collected:
        mark_further_cases(collected)
        for test in collected:
            require_reason(test)
    return collected
