"""Test which movements of an iterate count as a stall, and when."""

import pytest

from vicinal.node.consensus._stall_detection import IterateTrace, StallDetectorState

# What an interval shows: the distance travelled, the net displacement and the magnitude.
SWING = (10.0, 0.0, 1.0)
WIDE_SWING = (50.0, 0.0, 1.0)
DRIFT = (10.0, 10.0, 1.0)
ROUNDING = (1e-14, 1e-14, 1.0)


@pytest.mark.parametrize(
    ("positions", "summary"),
    [([-1, -4, -5], (4, 4, 5)), ([0, 3, 2], (4, 2, 3)), ([0, 3, 1.75], (4.25, 0, 3))],
)
def test_a_displacement_counts_from_half_of_the_distance_travelled(positions, summary):
    trace = IterateTrace()
    for x in positions:
        trace = trace.with_sample((x,))
    assert trace.summarise_movement() == summary


@pytest.mark.parametrize(
    ("proved", "intervals"),
    [
        pytest.param(False, [ROUNDING] * 2, id="rounding"),
        pytest.param(False, [ROUNDING, DRIFT, ROUNDING, ROUNDING], id="progress resets the count"),
        pytest.param(False, [SWING] * 2 + [WIDE_SWING] * 3, id="a second method is judged afresh"),
        pytest.param(False, [SWING] * 4 + [(7.0, 0.0, 1.0)], id="too little damping"),
        pytest.param(False, [SWING] * 4 + [(6.9, 0.0, 1.0)] * 3, id="enough damping"),
        pytest.param(True, [SWING] * 5 + [ROUNDING] * 2, id="only rounding stalls a proved method"),
    ],
)
def test_the_stall_is_found_after_the_last_interval_and_no_earlier(proved, intervals):
    detector = StallDetectorState(1, proved=proved)
    for movement in intervals:
        assert detector.stalled is None
        while not detector.count_round():
            pass
        detector.check_progress(*movement)
    assert detector.faltered
    assert ("rounding" in detector.stalled) == (intervals[-1] == ROUNDING)
