"""Test the spelling of counts."""

import pytest

from vicinal._base.spelling import format_count


@pytest.mark.parametrize(
    ("count", "noun", "text"),
    [
        (1, "round", "1 round"),
        (0, "round", "0 rounds"),
        (2, "more entry", "2 more entries"),
        (2, "day", "2 days"),
        (1000, "process", "1,000 processes"),
    ],
)
def test_a_noun_agrees_with_its_count(count, noun, text):
    assert format_count(count, noun) == text
