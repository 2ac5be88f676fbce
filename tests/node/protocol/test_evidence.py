"""Test the counter of what a pass rests on."""

import pytest

from vicinal.node.protocol._evidence import Evidence


@pytest.mark.vicinal_unchecked
def test_a_gap_is_reported_once_and_only_if_no_run_has_filled_it(caplog):
    total = Evidence()
    for faults in (0, 2, 0):
        run = Evidence()
        run.count("no fault struck", faults)
        run.count("no agent returned", 0)
        total.add(run)
    total.report()
    assert [(record.name, record.getMessage()) for record in caplog.records] == [
        ("vicinal", "not checked: no agent returned")
    ]
