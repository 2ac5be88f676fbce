"""Suggest the closest valid name for a misspelt one."""

import difflib
import re
from collections.abc import Iterable

_LEADING_ZEROS = re.compile(r"(?<!\d)0+(?=\d)")
_SIMILARITY_CUTOFF = 0.6  # difflib's default cutoff, which accepts two swapped letters in a word of five


def closest_name(seen: str, known: Iterable[str]) -> str | None:
    """Return the known name that is most similar to ``seen``, or None if none is close.

    Letter case and leading zeros (``a3``, ``a03``) are ignored. A unique prefix also matches.
    """
    names = {_normalise_name(name): name for name in sorted(known, reverse=True)}
    typed = _normalise_name(seen)
    if typed in names:
        return names[typed]
    close = difflib.get_close_matches(typed, names, n=1, cutoff=_SIMILARITY_CUTOFF)
    if not close and typed:
        close = [name for name in names if name.startswith(typed)]
    return names[close[0]] if len(close) == 1 else None


def _normalise_name(name: str) -> str:
    return _LEADING_ZEROS.sub("", name.casefold())


def did_you_mean(seen: str, known: Iterable[str]) -> str:
    """Return `` (did you mean NAME?)`` for the end of an error message, or "" if no name is close.

    A private name is suggested only for another one.
    """
    closest = closest_name(seen, (name for name in known if seen[:1] == "_" or name[:1] != "_"))
    return f" (did you mean {closest}?)" if closest is not None else ""
