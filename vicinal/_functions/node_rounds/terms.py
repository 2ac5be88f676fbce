"""What neighbours must share to take part in one computation of ``run_rounds``, and how they may differ."""

import ast
import functools
import hashlib
import inspect
import json
import textwrap
import zlib
from collections.abc import Callable, Sequence
from types import CodeType
from typing import Any, NamedTuple

import numpy as np

from vicinal.node.protocol._contract import name_function


class Terms(NamedTuple):
    """The name of one computation.

    Attributes:
        start, every: the time at which its interval begins, and that interval's seconds.
        quantity: the user's name for what is computed.
        function: the name of the protocol function.
        source, rules: checksums of that function's code, and of the rules.
    """

    start: float
    every: float
    quantity: str
    function: str
    source: int
    rules: int

    def digest(self) -> int:
        """Return a number that stands for the terms in the frequent messages, where it is quicker."""
        return int.from_bytes(hashlib.blake2b(json.dumps(self).encode(), digest_size=7).digest())

    def describe_difference(
        self, theirs: Terms, their_time: float, now: float, turns: Sequence[str]
    ) -> str | None:
        """Return what is wrong with a neighbour that has other terms, or None if it has only come late."""
        if theirs.quantity != self.quantity:
            if theirs.quantity not in turns or theirs.start == self.start:
                return f"computes {theirs.quantity!r:.100}, and not {self.quantity!r}"
        elif theirs.function != self.function:
            return f"runs {theirs.function:.100}, and not {self.function}"
        elif theirs.source != self.source:
            return f"runs another version of {self.function}"
        elif theirs.rules != self.rules:
            return "has other rules"
        if theirs.every != self.every:
            return f"has every={theirs.every:g}, and not {self.every:g}"
        end = self.start + self.every
        # After a pause, it is this agent that is late.
        if not self.start <= their_time < end and now < end:
            offset = their_time - now
            return f"has a clock that is about {abs(offset):,.1f} s {'ahead' if offset > 0 else 'behind'}"
        return None


def state_terms(
    start: float, every: float, quantity: str, function: Callable[..., Any], packed_rules: object
) -> Terms:
    """Return the terms of a call. The arguments of a ``partial`` do not count, since they may be private."""
    while isinstance(function, functools.partial):
        function = function.func
    code = getattr(inspect.unwrap(function), "__code__", None)
    rules = json.dumps(packed_rules, sort_keys=True, default=_describe_array)
    source = 0 if code is None else _checksum_source(code)
    return Terms(start, every, quantity, name_function(function), source, zlib.crc32(rules.encode()))


def parse_terms(value: object) -> Terms | None:
    """Return the terms in a message, or None if it holds something else there."""
    match value:
        case (float(start), float(every), str(quantity), str(function), int(source), int(rules)):
            return Terms(start, every, quantity, function, source, rules)
    return None


def _describe_array(value: Any) -> list[Any]:
    array = np.asarray(value)
    return [array.dtype.name, array.shape, zlib.crc32(array.tobytes())]


@functools.lru_cache(maxsize=64)
def _checksum_source(code: CodeType) -> int:
    """Return a checksum that ignores comments and layout. That of bytecode would differ between Pythons."""
    try:
        tree = ast.parse(textwrap.dedent(inspect.getsource(code)))
    except OSError, SyntaxError:  # it has no file, or is a lambda in the middle of a statement
        return 0
    return zlib.crc32(ast.unparse(tree).encode())
