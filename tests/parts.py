"""Divide the suite into the core, which ``make test`` runs, and the extended part.

A test belongs to the core unless one of these markers applies to it:

``extended(reason)``
    The reason says what the test adds to the core. The marker fits a module, a test or a ``pytest.param``.
``further_cases(core=[...])``
    The cases with the listed ids belong to the core, and the other cases of the test repeat their claim.
"""

from __future__ import annotations

import pytest


def mark_further_cases(cases: list[pytest.Function]) -> None:
    """Mark those cases of one test as ``extended`` that its marker ``further_cases`` does not list."""
    marker = cases[0].get_closest_marker("further_cases")
    if marker is None:
        return
    core = set(marker.kwargs["core"])
    ids = [case.callspec.id for case in cases]
    if not core or not core <= set(ids):
        message = f"{cases[0].originalname}: further_cases lists {sorted(core)}; expected some of {ids}"
        pytest.fail(message, pytrace=False)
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
