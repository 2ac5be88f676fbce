"""The key ``series`` of a network file, with which the operator's commands state that no share has fallen.

Its value is ``<series>-<checksum>``. The checksum covers the fallback shares and turns, so that editing them
by hand voids the statement. See ``member/share_history.py`` for its use.
"""

import re
import secrets
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_got, invalid

if TYPE_CHECKING:
    from vicinal._standing.member.config import NetworkConfig

_PATTERN = re.compile(r"([1-9a-f][0-9a-f]{0,12})-([0-9a-f]{1,13})")


def read_series(value: object) -> tuple[int, int] | None:
    """Return the series and the checksum, or None without the key. Raise ``Invalid`` for a wrong value."""
    if value is None:
        return None
    if not isinstance(value, str) or not (match := _PATTERN.fullmatch(value)):
        expected = "the text that vicinal network wrote, or no such key"
        raise invalid("series", format_got(value), expected)
    return int(match[1], 16), int(match[2], 16)


def apply_series(config: NetworkConfig, series: tuple[int, int] | None) -> NetworkConfig:
    """Return the configuration with the series from ``read_series``, if the checksum matches its shares."""
    valid = series is not None and series[1] == config.hash_holdings()
    return replace(config, declared_series=series[0]) if series and valid else config


def has_only_grown(old: NetworkConfig, new: NetworkConfig) -> bool:
    """Return whether every member holds at least as much as before, in every interval."""
    holdings = {member: old.holding_of(member) for member in old.neighbours}
    return all(before.capped_by(new.holding_of(member)) == before for member, before in holdings.items())


def choose_series(old: NetworkConfig, new: NetworkConfig, *, had_key: bool) -> str | None:
    """Return the value of ``series`` for the file that succeeds ``old``, or None if it needs no such key.

    Without the key, a file's series is named after its shares. Once shares have grown, that name is no longer
    safe: a return to the earlier shares would join a series that has larger files.
    """
    if has_only_grown(old, new) and (old.declared_series or not had_key):
        series = old.series
    elif had_key:
        series = 1 + secrets.randbits(48)
    else:
        return None
    if not had_key and new.hash_holdings() == old.hash_holdings():
        return None
    return f"{series:x}-{new.hash_holdings():x}"
