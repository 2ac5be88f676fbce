"""Name an option as the user would write it: as a flag on the command line, and as an argument in Python.

A message asks for the spelling while it is built. A finished one may quote the user, and is never rewritten.
The spellings of a count and of a list of names are here too.
"""

import json
import os
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

# The environment carries this to a command's threads and worker processes.
_COMMAND_VARIABLE = "VICINAL_IN_COMMAND"
_PYTHON = "python"


@contextmanager
def spell_options_as_flags() -> Iterator[None]:
    """Mark the ``with`` block as a command of the command line."""
    if _COMMAND_VARIABLE in os.environ:
        yield
        return
    os.environ[_COMMAND_VARIABLE] = "1"
    try:
        yield
    finally:
        os.environ.pop(_COMMAND_VARIABLE, None)


def inherit_spelling() -> dict[str, str]:
    """Return the environment for a command whose messages go to this caller, even if that is Python."""
    return {_COMMAND_VARIABLE: _PYTHON, **os.environ}


def choose_spelling(*, command: str, python: str) -> str:
    """Return the text for the command line or that for a Python call, whichever is running."""
    return python if os.environ.get(_COMMAND_VARIABLE, _PYTHON) == _PYTHON else command


def spell_option(name: str, value: object = None) -> str:
    """Return ``--hosts 2`` or ``hosts=2``, ``--virtual`` or ``virtual=True``, ``--out`` or ``out=``."""
    flag = f"--{name.replace('_', '-')}"
    if value is None:
        return choose_spelling(command=flag, python=f"{name}=")
    return choose_spelling(command=flag if value is True else f"{flag} {value}", python=f"{name}={value!r}")


def spell_table(**entries: str | float) -> str:
    """Return ``{ key = value }`` for a scenario's file, or ``{"key": value}``."""
    in_toml = ", ".join(f"{key} = {json.dumps(value)}" for key, value in entries.items())
    return choose_spelling(command=f"{{ {in_toml} }}", python=json.dumps(entries))


def spell_override(key: str, value: str | float) -> str:
    """Return ``--set key=value``, or ``overrides={"key": value}``."""
    in_python = json.dumps(value) if isinstance(value, str) else repr(value)
    in_toml = value if isinstance(value, str) else json.dumps(value)
    return choose_spelling(command=f"--set {key}={in_toml}", python=f'overrides={{"{key}": {in_python}}}')


def format_count(count: int, noun: str) -> str:
    """Return a count with its noun, such as ``1 round``, ``2 entries`` or ``1,000 processes``."""
    if count == 1:
        return f"1 {noun}"
    if noun.endswith("y") and noun[-2] not in "aeou":
        return f"{count:,} {noun[:-1]}ies"
    return f"{count:,} {noun}{'es' if noun.endswith(('s', 'x', 'ch')) else 's'}"


def shorten_to_headline(error: str) -> str:
    """Return the first line of an error. One that only announces the next, with a colon, includes it."""
    return re.sub(r":\s*\n\s*", ": ", error.strip()).partition("\n")[0]


def format_name_list(names: Sequence[object], most: int = 8) -> str:
    """Format a list of names, replacing those beyond the first ``most`` with their count."""
    rest = len(names) - most
    return ", ".join(map(str, names[:most])) + (f" and {rest:,} more" if rest > 0 else "")
