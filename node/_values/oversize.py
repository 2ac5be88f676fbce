"""Refuse a measurement that is far too large for a record, before anything turns it into an array."""

import contextlib
import math
import operator
from collections import deque
from typing import Any

from vicinal._base.context_blocks import set_in_block
from vicinal.broker._arrays import FLOAT64
from vicinal.broker._body_size import SHORT_ITEMS
from vicinal.broker.codec import NEST_LIMIT, WireFormat
from vicinal.node._user_code.classes import NOTIFY, ignore_notice
from vicinal.node._values.encoder import Encoder, advise_raising

_SEQUENCES = (tuple, list, deque, range)
_are_numbers = frozenset({float, int, bool, FLOAT64.type}).issuperset


def refuse_oversize_measurement(name: str, value: Any, wire: WireFormat, *, may_be_long: bool) -> None:
    """Raise ``ValueError`` if a measurement, as an array, is larger than a message may be.

    Args:
        may_be_long: whether a higher limit would let it be recorded.
    """
    count = count_array_entries(value)
    size = count * getattr(getattr(value, "dtype", None), "itemsize", FLOAT64.itemsize)
    if size > wire.size_limit:
        raise ValueError(
            f"record[{name!r}] has {count:,} entries, whose size exceeds the limit of {wire.size_limit} "
            f"bytes; record a number, such as a norm{advise_raising(wire) if may_be_long else ''}"
        )
    # `count` assumes that all items are like the first, but later ones may be far larger.
    if count > SHORT_ITEMS and isinstance(value, _SEQUENCES) and not _are_numbers(map(type, value)):
        try:
            # This only measures. So give no notice of a conversion, and leave a bad type to the recorder.
            with set_in_block(NOTIFY, ignore_notice), contextlib.suppress(TypeError):
                Encoder("store", wire).encode(value)
        except ValueError:
            raise ValueError(
                f"the size of record[{name!r}] exceeds the limit of {wire.size_limit} bytes; record a number"
            ) from None


def count_array_entries(value: Any) -> int:
    """Return the entries that a value would have as an array, judging nested lists by their first items."""
    count = 1
    for _ in range(NEST_LIMIT):  # a list may contain itself
        if not (isinstance(value, _SEQUENCES) and value):
            break
        count *= len(value)
        value = value[0]
    try:
        return count * operator.index(math.prod(getattr(value, "shape", ())))
    except TypeError:  # an object that is no array may have a shape of another kind
        return count
