"""Test the counter of what a pass rests on."""

import numpy as np
import pytest

from vicinal.node.protocol._measuring.evidence import Evidence, describe_hidden_verdict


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


def test_counts_add_up_and_a_gap_can_go_to_a_callback():
    total, run = Evidence(), Evidence()
    total.count("no fault struck", 2)
    run.count("no fault struck", 2)
    run.count("no agent returned", 0)
    total.add(run)
    notices = []
    total.report(notices.append)
    assert notices == ["not checked: no agent returned"]


def test_only_a_result_that_is_true_whatever_it_says_hides_a_verdict():
    class CallableVerdict:
        __call__ = __bool__ = lambda self: True

    for result in [[True, False], {"a": np.False_}, iter([True]), all]:
        assert describe_hidden_verdict("check", result)
    for result in [True, False, [True, 0], {"a": True}, object(), CallableVerdict()]:
        assert describe_hidden_verdict("check", result) is None
