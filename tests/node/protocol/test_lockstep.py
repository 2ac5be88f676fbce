"""Test that the in-process lockstep runner rejects messages that could not be encoded for a network."""

import pytest

from vicinal.node.protocol import Say
from vicinal.node.protocol.lockstep import run


def says(word):
    yield Say(None, kind="before")
    yield Say(word, kind="odd")


@pytest.mark.parametrize("word", [{1: 2.0}, {2.0}, float("nan")])
def test_unencodable_messages_also_fail_in_lockstep(word):
    with pytest.raises((TypeError, ValueError)) as failed:
        run({"a": says(word), "b": says(word)}, {"a": ["b"], "b": ["a"]})
    assert failed.value.__notes__ == ["agent a, round 1 (odd)"]
