"""Decide which open writes and appends the search for an order can skip.

An open operation may take effect at any later time, or never, so each one multiplies the orders to try. But
take any order that explains a history of reads, writes and appends. If the next read after an open write or
append does not show its effect, another write lies between them, or no read follows. The order then explains
the history without that operation too. So the search needs only those whose effect the next read shows.

The argument uses what the methods of ``Register`` and ``KeyValue`` do. It does not hold for ``cas``, which
can fail because of a value that nobody reads, nor for a subclass or another model.
"""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from vicinal.node._async.history import KeyValue, Register, are_alike

if TYPE_CHECKING:
    from vicinal.node._async.history import Operation

    # Takes the result of a read and a state.
    ReadTest = Callable[[Any, Any], bool]

# A result of another type, such as `unittest.mock.ANY`, may equal anything.
_PLAIN_TYPES = (type(None), bool, int, float, str, bytes, list, tuple, dict)


def choose_read_test(model: Any, operations: Sequence[Operation]) -> ReadTest | None:
    """Return a test of whether a read can show an earlier state, or None if no operation may be skipped."""
    if type(model) not in (Register, KeyValue) or vars(model).keys() != {"initial"}:
        return None
    if any(op.name == "cas" for op in operations):
        return None
    suffix_types = {type(op.args[-1]) for op in operations if op.name == "append"}
    if not suffix_types:
        return are_alike
    if suffix_types <= {str, bytes, list, tuple}:  # appending to a number, for example, leaves no prefix
        return _may_begin_with
    return None


def _may_begin_with(result: Any, state: Any) -> bool:
    """Return whether a read's result can follow from a state by any number of appends."""
    if type(state) not in (str, bytes, list, tuple) or type(result) not in _PLAIN_TYPES:
        return True
    return isinstance(result, str | bytes | list | tuple) and are_alike(result[: len(state)], state)
