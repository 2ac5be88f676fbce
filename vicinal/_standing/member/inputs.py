"""Updates to a member's private input. The member's owner makes them, and can give each a tag and an
expiry time.
"""

import json
import reprlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from vicinal._standing.member.mechanism_interface import InputError

_MAX_TAG_LENGTH = 256
# The latest accepted Unix time, in the year 5138. A larger number is probably in milliseconds.
_MAX_UNIX_TIME = 1e11


@dataclass(frozen=True, slots=True)
class InputUpdate:
    """An update to a member's private input. Its values override those in the member's private file.

    Attributes:
        values: the keys and their new values, as JSON data.
        tag: a label that is copied to each decision that uses this update.
        expires: a Unix time. Decisions that apply from then on use the private file alone.
    """

    values: Mapping[str, Any] = field(default_factory=dict)
    tag: str | None = None
    expires: float | None = None

    @classmethod
    def parse(cls, update: object) -> InputUpdate:
        """Copy an owner's update and separate ``tag`` and ``expires`` from the mechanism's keys.

        Raises:
            InputError: if the update is not a JSON object, or one of these two keys is invalid.
        """
        if not isinstance(update, Mapping):
            raise InputError(f"got {reprlib.repr(update)}; expected a JSON object with keys of the input")
        values = dict(update)
        tag, expires = values.pop("tag", None), values.pop("expires", None)
        if tag is not None and not (isinstance(tag, str) and len(tag) <= _MAX_TAG_LENGTH):
            raise InputError(
                f"tag: got {reprlib.repr(tag)}; expected text of up to {_MAX_TAG_LENGTH} characters"
            )
        if tag and any("\ud800" <= character <= "\udfff" for character in tag):
            raise InputError(f"tag: got {reprlib.repr(tag)}; expected valid Unicode text")
        copied = {str(key): _to_stored_form(key, value) for key, value in values.items()}
        return cls(copied, tag, None if expires is None else _parse_time(expires))

    def as_dict(self) -> dict[str, object]:
        """Return the update as JSON data that ``parse`` accepts."""
        return {**self.values, "tag": self.tag, "expires": self.expires}

    def in_force_at(self, start: float) -> InputUpdate:
        """Return the update, or an empty one if it has expired at ``start``, the Unix time at which a
        decision takes effect.
        """
        return self if self.expires is None or start < self.expires else InputUpdate()


def _to_stored_form(key: str, value: object) -> object:
    """Return a value in the form that it will have when it is read back from the ledger. NumPy values
    become lists and numbers.
    """
    try:
        return json.loads(json.dumps(value, default=lambda array: array.tolist()))
    except AttributeError, TypeError, ValueError, RecursionError:
        raise InputError(
            f"{key!s:.64}: got a {type(value).__name__} that JSON cannot hold; expected numbers or lists"
        ) from None


def _parse_time(value: object) -> float:
    error = InputError(
        f"expires: got {value!r:.64}; expected Unix time in seconds, "
        "or a date and time with a UTC offset such as 2027-01-31T18:00:00+01:00"
    )
    if isinstance(value, str):
        try:
            value = datetime.fromisoformat(value.upper())
        except ValueError:
            raise error from None
    if isinstance(value, datetime) and value.tzinfo is not None:
        value = min(max(value.timestamp(), 0.0), _MAX_UNIX_TIME)
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value <= _MAX_UNIX_TIME:
        raise error
    return float(value)
