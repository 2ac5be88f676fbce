"""Refuse ``defaults = 1``, which only stored data may have."""

from vicinal.interface.errors import invalid


def refuse_first_defaults(defaults: object) -> None:
    """Raise ``Invalid`` if something new would run with the default settings of version 0.1."""
    if defaults == 1:
        got = "got 1, which stands for the constants of version 0.1, as in a resolved.json without this key"
        raise invalid("defaults", got, "2, which derives the defaults from the problem")
