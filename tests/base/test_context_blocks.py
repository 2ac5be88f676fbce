"""A block whose end an interrupt has skipped must not change a variable later."""

from contextvars import ContextVar

from vicinal._base.context_blocks import set_in_block

FIRST = ContextVar("first", default="unset")
SECOND = ContextVar("second", default="unset")


def test_a_block_restores_the_value_of_the_one_around_it():
    with set_in_block(FIRST, "outer"):
        with set_in_block(FIRST, "inner"):
            assert FIRST.get() == "inner"
        assert FIRST.get() == "outer"
    assert FIRST.get() == "unset"


def test_a_block_ends_those_that_were_begun_in_it_once():
    skipped = [set_in_block(FIRST, "inner"), set_in_block(SECOND, "inner")]
    with set_in_block(FIRST, "outer"):
        for block in skipped:
            block.__enter__()
    assert (FIRST.get(), SECOND.get()) == ("unset", "unset")
    with set_in_block(FIRST, "later"), set_in_block(SECOND, "later"):
        for block in skipped:
            block.__exit__(None, None, None)
        assert (FIRST.get(), SECOND.get()) == ("later", "later")
