"""The rounds that ``record.every`` gives a row, for agents in processes and in virtual time alike."""


def list_due_rounds(after: int, until: int, every: int) -> range:
    """Return the rounds after ``after``, up to ``until``, for which ``record.every`` asks for a row."""
    return range(after - after % every + every, until + 1, every)


def needs_row(round_: int, previous: int, every: int, *, has_new_names: bool) -> bool:
    """Return whether to record a measurement, if the agent's previous one was in the round ``previous``.

    An agent need not measure in exactly the rounds that are due, so its next measurement stands in for them.
    Other names than last time are always recorded, because a constant is measured only once.
    """
    return has_new_names or every == 1 or bool(list_due_rounds(previous, round_, every))
