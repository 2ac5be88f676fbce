"""Encode any value as the tuples, dicts, scalars and arrays that MessagePack can carry.

Other types are marked with tags, which ``tags.py`` describes.

Every message passes through here, so speed matters. Common types are tested first, and a value is walked only
once. That walk also collects what callers need to know: its size, its large floats, and whether a receiver
must copy it.
"""

from collections.abc import Collection
from copy import deepcopy
from functools import lru_cache, partial
from itertools import chain
from math import inf
from typing import Any

from numpy import float64, generic, ndarray

from vicinal.broker import codec
from vicinal.broker._arrays import FLOAT64, MAX_TYPED_DIMS, has_portable_type, to_wire_layout
from vicinal.broker._body_size import (
    FLOAT_BYTES,
    SHORT_ITEMS,
    measure_array,
    measure_header,
    measure_integer,
    measure_vector,
)
from vicinal.node._user_code.classes import OBJECT_TAG
from vicinal.node._values.data_limits import MAX_DATA_ENTRIES, count_encoded_entries
from vicinal.node._values.decoder import decode
from vicinal.node._values.instances import Purpose, encode_parts, is_hashable, locate_refusal
from vicinal.node._values.sent_floats import ORDINARY_LIMIT, is_ordinary
from vicinal.node._values.standard_types import UnsupportedValue, sort_members
from vicinal.node._values.tags import BODY_TAG, KEYS_TAG, LIST_TAG, SCALAR_TYPES, TAGS, are_scalars

# Strings and arrays are quick to encode, so they are refused here only beyond the largest message that any
# run allows. Below that, ``broker.codec`` refuses them, and can state the exact size and the limit that they
# need.
_LARGEST_MESSAGE = codec.MAX_MESSAGE_MIB * codec.SIZE_LIMIT
# One level of a value takes at most two in its encoding, so this is well within ``codec.NEST_LIMIT``.
_ORDINARY_DEPTH = 24
_SHORT_TEXT = 32  # shorter text has a header of one byte
_MAX_TAG_BYTES = 24  # of one tag with its headers, apart from the names in it
# Instances and sets are slow to encode. After this many bytes of tags, stop and count the value's entries
# first.
_TAG_BYTES_BEFORE_COUNTING = 1 << 20
_NUMBER_TYPES = frozenset({float, int, bool})
_are_texts = frozenset({str, bytes}).issuperset


class _MustCount(Exception):
    """Interrupts the encoding of a value with many instances or nested sets, so that it is counted first.

    If those parts are shared, the encoding might never end.
    """


class Encoder:
    """Encodes one value after another. Changing a value afterwards does not change its encoding.

    Args:
        wire: the format that the values must fit. A value that is far too large is refused before it is
            expanded; ``[[0.5] * 50_000] * 50_000`` is small only in memory. Without a format, use the
            encoding at once: it shares the value's arrays, and the attributes below ignore their size and
            entries.
    Attributes:
        size: the bytes of the latest value in MessagePack, without its tags.
        tag_bytes: a bound on the bytes of its tags.
        mutable_parts: the number of its arrays and dicts, and of the parts that were tagged or converted.
        large_parts: its floats and arrays for which ``sent_floats.is_ordinary`` is False, because they are
            huge, infinite or NaN.
        is_ordinary: whether it has no such part, and nothing else that ``broker.codec`` would have to check.
    """

    def __init__(self, purpose: Purpose, wire: codec.WireFormat | None = None) -> None:
        self._purpose = purpose
        self.wire = wire
        self._max_entries = inf if wire is None else wire.size_limit  # each takes a byte or more
        self._max_size = inf if wire is None else _LARGEST_MESSAGE
        self._is_counted = False
        self.size = self.tag_bytes = self.mutable_parts = self._entries = 0
        self.large_parts: list[Any] = []
        self.is_ordinary = True

    def encode(self, value: Any) -> Any:
        """Return the form of a value that ``decode`` undoes.

        Raises:
            TypeError: naming a part that cannot be encoded, and its path in the value.
            ValueError: if the value contains itself, or is far too large.
        """
        self.size = self.tag_bytes = self.mutable_parts = self._entries = 0
        if not self.is_ordinary:
            self.large_parts = []
            self.is_ordinary = True
        kind = type(value)
        if kind is float and -ORDINARY_LIMIT < value < ORDINARY_LIMIT:
            self.size = FLOAT_BYTES
            return value
        try:
            if kind is ndarray and value.dtype is FLOAT64:
                return self._encode_array(value)
            if kind is tuple and not (value and type(value[0]) is str and value[0] in TAGS):
                return self._encode_each(value, 0)
            return self._encode(value, 0)
        except UnsupportedValue as error:
            raise TypeError(str(locate_refusal(error, value))) from None
        except RecursionError:
            raise _refuse_depth() from None
        except _MustCount:
            pass
        self._require_few_entries(value)
        self._is_counted = True
        try:
            return self.encode(value)
        finally:
            self._is_counted = False

    def _require_few_entries(self, value: Any) -> None:
        try:
            entries = count_encoded_entries(value, self._purpose)
        except RecursionError:
            raise _refuse_depth() from None
        if self.wire is None and entries > MAX_DATA_ENTRIES:
            raise ValueError(f"the value has more than {MAX_DATA_ENTRIES:,} entries; expected fewer")
        if entries > self._max_entries:
            raise self._refuse_size()

    def mark_body(self, encoded: Any) -> Any:
        """Return the latest encoding as a message body for rounds, with ``BODY_TAG`` if it needs that."""
        if not self.tag_bytes:
            return encoded
        tag = encoded[0] if type(encoded) is tuple and type(encoded[0]) is str else None
        is_marked = tag == KEYS_TAG or (tag == LIST_TAG and self.mutable_parts == 1)
        return encoded if is_marked else (BODY_TAG, encoded)

    def _encode(self, value: Any, depth: int) -> Any:
        kind = type(value)
        if kind is tuple and not (value and type(value[0]) is str and value[0] in TAGS):
            return self._encode_each(value, depth)
        if kind is dict:
            return self._encode_dict(value, depth)
        if kind is list:
            self._count_tag()
            return (LIST_TAG, *self._encode_each(value, depth))
        if kind is float or kind is float64:
            self.size += FLOAT_BYTES
            if not -ORDINARY_LIMIT < value < ORDINARY_LIMIT:
                self._add_large_part(value)
            return float(value)
        if kind is ndarray and (value.dtype is FLOAT64 or has_portable_type(value)):
            return self._encode_array(value)
        if kind is bool or value is None:
            self.size += 1
            return value
        if kind is int:
            self.size += measure_integer(value)
            return value
        if kind is str or kind is bytes:
            self._count_scalar(value)
            return value
        if kind is set or kind is frozenset:
            if not self._is_counted and _has_three_levels(value):  # sorting would expand all its shared sets
                raise _MustCount
            self._count_tag()
            return (f"vicinal:{kind.__name__}", self._encode_keys(sort_members(value), depth))
        if isinstance(value, generic) and has_portable_type(value):
            self._count_scalar(value)
            if not is_ordinary(value):
                self._add_large_part(value)
            return value
        return encode_parts(value, self._purpose, partial(self._encode_parts, self.size, depth))

    def _encode_each(self, items: Collection[Any], depth: int) -> tuple[Any, ...]:
        """Encode the items of a container, and count its header."""
        count = len(items)
        self._entries += count
        if self._entries > self._max_entries or self.size > self._max_size:
            raise self._refuse_size()
        if depth > _ORDINARY_DEPTH:
            self.is_ordinary = False
        size = 1
        if count > SHORT_ITEMS:
            if self._take_numbers(items):
                return tuple(items)
            size = measure_header(count)
        encoded = [*items]
        for k, item in enumerate(items):  # calling `_encode` for the usual items would double the time
            kind = type(item)
            if kind is float and -ORDINARY_LIMIT < item < ORDINARY_LIMIT:
                size += FLOAT_BYTES
            elif kind is int and -32 <= item < 128:
                size += 1
            elif kind is str and (length := len(item)) < _SHORT_TEXT and item.isascii():
                size += 1 + length
            elif kind is ndarray and item.dtype is FLOAT64:
                encoded[k] = self._encode_array(item)
            elif kind is int:
                size += measure_integer(item)
            elif kind is float64 and -ORDINARY_LIMIT < (number := float(item)) < ORDINARY_LIMIT:
                encoded[k] = number
                size += FLOAT_BYTES
            else:
                encoded[k] = self._encode(item, depth + 1)
        self.size += size
        return tuple(encoded)

    def _take_numbers(self, items: Collection[Any]) -> bool:
        """If the items are ordinary numbers or tuples of those, add their size quickly and return True."""
        numbers = items
        kinds = set(map(type, items))
        row_entries = 0
        if kinds == {tuple}:
            row_entries = sum(map(len, items))
            if self._entries + row_entries > self._max_entries:
                raise self._refuse_size()
            numbers = [*chain.from_iterable(items)]
            kinds = set(map(type, numbers))
        try:
            if not kinds <= _NUMBER_TYPES or (float in kinds and not sum(map(abs, numbers)) < ORDINARY_LIMIT):
                return False
        except OverflowError:  # an integer beyond all floats
            return False
        self._entries += row_entries
        if kinds == {float} and numbers is items:
            self.size += measure_header(len(items)) + FLOAT_BYTES * len(items)
        else:
            self.size += len(codec.pack(tuple(items), typed_arrays=True))
        return True

    def _encode_dict(self, table: dict[Any, Any], depth: int) -> Any:
        tag_bytes = self.tag_bytes
        values = self._encode_each(table.values(), depth)
        if _are_texts(map(type, table)):
            measure = _measure_few_names if len(values) <= SHORT_ITEMS else _measure_names
            self.size += measure(*table)
            self.mutable_parts += 1
            return dict(zip(table, values))  # noqa: B905 (slow)
        keys = self._encode_keys(table, depth)
        self.size -= measure_header(len(keys))  # in MessagePack, a dict has one header for both
        is_nested = self.tag_bytes > tag_bytes
        self._count_tag()
        return (KEYS_TAG, keys, values, is_nested)

    def _encode_keys(self, keys: Collection[Any], depth: int) -> tuple[Any, ...]:
        """Like ``_encode_each``, but refuse a key or a set's member that would arrive unhashable."""
        mutable_parts = self.mutable_parts
        encoded = self._encode_each(keys, depth)
        for key, form in zip(keys, encoded, strict=True) if self.mutable_parts > mutable_parts else ():
            is_instance = type(form) is tuple and form[:1] == (OBJECT_TAG,)
            if not (is_instance or is_hashable(form) or is_hashable(decode(form))):
                raise UnsupportedValue(
                    key, "it would arrive as a dict, which can be neither a key nor in a set"
                )
        return encoded

    def _encode_parts(self, size: int, depth: int, name: str | None, content: Any, *details: Any) -> Any:
        self.size = size  # discard the size of an earlier attempt that `encode_parts` has given up
        content = self._encode(content, depth + 1)
        if name is None:
            self.mutable_parts += 1
            return content
        self._count_tag()
        self.tag_bytes += 4 * len(name)  # a character takes up to four bytes
        if self.tag_bytes > _TAG_BYTES_BEFORE_COUNTING and not self._is_counted:
            raise _MustCount
        if not details:
            return (OBJECT_TAG, name, content)
        return (OBJECT_TAG, name, content, *[self._encode_detail(detail, depth) for detail in details])

    def _encode_detail(self, detail: Any, depth: int) -> Any:
        if type(detail) is not str:
            return self._encode(detail, depth + 1)
        # A string describes the type, so it counts as part of the tag.
        self.tag_bytes += _MAX_TAG_BYTES + 4 * len(detail)
        return detail

    def _encode_array(self, array: Any) -> Any:
        self.mutable_parts += 1
        if self.wire is None:
            return array
        if self.size + array.nbytes > self._max_size:
            raise self._refuse_size()
        # NumPy sums in the order of the memory layout. So give the copy the layout that it would have on the
        # wire, or a transposed array would be rounded differently in one process than in several.
        if array.dtype is FLOAT64 and array.ndim == 1:
            copy = array.copy()
            self.size += measure_vector(len(copy))
        elif array.ndim <= MAX_TYPED_DIMS:
            copy = to_wire_layout(array)
            self.size += measure_array(copy.shape, copy.dtype)
        else:
            raise UnsupportedValue(array, f"it has {array.ndim} axes; expected at most {MAX_TYPED_DIMS}")
        if not is_ordinary(copy):
            self._add_large_part(copy)
        return copy

    def _count_scalar(self, value: Any) -> None:
        if type(value) in (str, bytes) and self.size + len(value) > self._max_size:
            raise self._refuse_size()
        self.size += len(codec.pack(value, typed_arrays=True))

    def _count_tag(self) -> None:
        self.tag_bytes += _MAX_TAG_BYTES
        self.mutable_parts += 1

    def _add_large_part(self, part: Any) -> None:
        self.large_parts.append(part)
        self.is_ordinary = False

    def _refuse_size(self) -> ValueError:
        assert self.wire is not None
        text = f"the size of the value exceeds the limit of {self.wire.size_limit} bytes"
        return ValueError(
            f"{text}; split it{advise_raising(self.wire)}" if self.wire.is_for_user_code else text
        )


def _has_three_levels(members: Collection[Any]) -> bool:
    """Return whether a set holds a set that holds another."""
    return frozenset in map(type, members) and any(
        type(member) is frozenset and frozenset in map(type, member) for member in members
    )


def _refuse_depth() -> ValueError:
    return ValueError(f"the message has values nested deeper than {codec.NEST_LIMIT}")


def _measure_names(*names: str | bytes) -> int:
    return len(codec.pack(names)) - measure_header(len(names))


_measure_few_names = lru_cache(maxsize=256)(_measure_names)  # the instances of a run share a few names


def advise_raising(wire: codec.WireFormat) -> str:
    """Return the end of a sentence that names the setting for larger messages, if there is one."""
    if not wire.is_for_user_code or wire.size_limit == _LARGEST_MESSAGE:
        return ""
    return f", or raise {wire.size_setting}, which can be at most {codec.MAX_MESSAGE_MIB}"


def encode(value: Any, purpose: Purpose = "store") -> Any:
    """Like ``Encoder.encode``, without a limit on the size."""
    return Encoder(purpose).encode(value)


def encode_snapshot(state: Any) -> Any:
    """Encode a state for ``decode_body``. One that cannot be encoded is returned as it is, and not saved."""
    encoder = Encoder("store")
    try:
        return encoder.mark_body(encoder.encode(state))
    except TypeError, ValueError:
        return state


def copy_value(value: Any) -> Any:
    """Return a value as another process would get it. If it cannot be encoded, return a deep copy."""
    kind = type(value)
    if kind in SCALAR_TYPES or (kind is tuple and are_scalars(map(type, value))):
        return value
    if kind is dict and are_scalars(map(type, value)) and are_scalars(map(type, value.values())):
        return value.copy()
    try:
        return decode(encode(value))
    except TypeError, ValueError:
        pass
    try:
        return deepcopy(value)
    except RecursionError:
        raise ValueError("a value is nested too deeply to be copied; expected flatter data") from None
