"""Check that one sequential order explains a history of operations.

The search is that of Wing and Gong (1993), with the memory of visited configurations of Lowe (2017).
"""

from __future__ import annotations

import inspect
import math
from dataclasses import replace
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence

    from vicinal.node._async.conditions import Condition, Snapshot
    from vicinal.node._async.history import Operation

DEFAULT_LIMIT = 2_000_000
NEEDS_SIMULATION = "linearizable needs a simulation, because processes keep no history"
# The key in ``Snapshot.memory`` of the time at which the diagram of a failure should end.
CAUSE_TIME = "vicinal: time of the cause"
_SHOWN_OPERATIONS = 20


class Undecided(Exception):
    """The check of a history has reached its limit. The history may or may not be linearizable."""


class _Violation(AssertionError):
    time: float  # when the impossible operation returned


class Linearizable:
    """The condition that ``linearizable`` returns. Its name is the call that creates it."""

    def __init__(self, model: Any, limit: int) -> None:
        _require_model(model, limit)
        self._model, self._limit = model, limit
        text = f"{type(model).__name__}()" if repr(model).startswith("<") else repr(model)
        self.__name__ = f"linearizable({text}{f', limit={limit}' * (limit != DEFAULT_LIMIT)})"

    def __call__(self, net: Snapshot) -> None:
        if net.history is None:
            raise RuntimeError(NEEDS_SIMULATION)
        if net.digest is not None and not net.history:  # only the last snapshot has a digest
            raise AssertionError("no agent has used node.operation, so there is nothing to check")
        try:
            check_linearizable(net.history, self._model, limit=self._limit)
        except _Violation as violation:
            net.memory[CAUSE_TIME] = violation.time
            raise


def linearizable(model: Any, *, limit: int = DEFAULT_LIMIT) -> Condition:
    """Return a condition for ``eventually`` that applies ``check_linearizable`` to the run's history.

    It also fails if the run has no operation. A history that exceeds ``limit`` fails the check ``undecided``.
    """
    return Linearizable(model, limit)


def list_history_checks(conditions: Iterable[Condition]) -> list[Condition]:
    """Return the conditions that ``linearizable`` has created, also if they are wrapped."""
    return [each for each in conditions if isinstance(inspect.unwrap(each), Linearizable)]


def check_linearizable(operations: Iterable[Operation], model: Any, *, limit: int = DEFAULT_LIMIT) -> None:
    """Return if some order of the operations respects their times and gives their results in the model.

    Args:
        operations: the history, in any order.
        model: an object with the state ``initial``, and for each operation a method ``(state, *args)`` that
            returns the next state and the result, and does not modify ``state``. With ``per_key = True``, the
            first argument of an operation selects one of many independent states, and the method does not get
            it. Listing the operations that never change the state in ``read_only`` speeds up the check.
        limit: the number of steps of the model that one key may take.

    Raises:
        AssertionError: if no order does. The text lists a few operations that no order explains either.
        Undecided: if a key exceeds ``limit``, and no other key fails.
        ValueError: if an operation does not fit the model.
    """
    _require_model(model, limit)
    waiting = _group_by_key(operations, model)
    for steps in (limit // 100, limit):  # a key that fails quickly need not wait for a hard one
        undecided = []
        for group in waiting:
            try:
                culprit = _Search(model, steps).find_culprit(group)
            except Undecided:
                undecided.append(group)
                continue
            if culprit is not None:
                violation = _Violation(
                    _describe(_shorten(_Search(model, limit // 4), group, culprit), culprit)
                )
                violation.time = _return_time(culprit)
                raise violation
        waiting = undecided
    if waiting:
        still_open = sum(op.returned is None for op in waiting[0])
        raise Undecided(
            f"no verdict on {len(waiting[0]):,} operations, {still_open:,} of them open, within {limit:,} "
            "steps; use fewer clients, fewer operations or more keys, or raise limit"
        )


def _require_model(model: Any, limit: int) -> None:
    if isinstance(model, type):
        raise TypeError(f"model: got a class; expected an instance, such as {model.__name__}()")
    if not hasattr(model, "initial"):
        raise TypeError(f"model: got {model!r:.100}; expected an object with `initial`, such as KeyValue()")
    if isinstance(limit, bool) or not isinstance(limit, int) or limit < 1:
        raise ValueError(f"limit: got {limit!r:.100}; expected a whole number >= 1")


def _group_by_key(operations: Iterable[Operation], model: Any) -> list[list[Operation]]:
    """Return the operations on each key. Raise ``ValueError`` for one that does not fit the model."""
    keys, checked = int(getattr(model, "per_key", False)), set[tuple[str, int]]()
    groups: dict[Hashable, list[Operation]] = {}
    for op in operations:
        if (op.name, len(op.args)) not in checked:
            _require_method(op, model, keys)
            checked.add((op.name, len(op.args)))
        if not op.called <= (math.inf if op.returned is None else op.returned):
            raise ValueError(f"{op}: expected a return that is not before the call")
        groups.setdefault(_to_hashable(op.args[:keys]), []).append(op)
    return list(groups.values())


def _require_method(op: Operation, model: Any, keys: int) -> None:
    names = [name for name in dir(model) if not name.startswith("_") and callable(getattr(model, name))]
    owner = type(model).__name__
    if op.name not in names:
        raise ValueError(
            f"{owner} has no operation {op.name!r}, which agent {op.agent} calls; expected one of "
            f"{', '.join(names)}, or a model with such a method"
        )
    signature = inspect.signature(getattr(model, op.name))
    try:
        signature.bind(*[None] * (1 + len(op.args) - keys))  # the state, and the arguments after the key
    except TypeError:
        expected = ", ".join(["key"] * keys + list(signature.parameters)[1:])
        raise ValueError(f"{op}: expected the arguments ({expected}) for {owner}.{op.name}") from None


def _to_hashable(value: Any) -> Hashable:
    """Return a value that is equal for two states only if they are equal."""
    try:
        hash(value)
    except TypeError:
        if isinstance(value, dict):
            return type(value), _to_hashable(list(value.items()))
        if isinstance(value, set):
            return set, frozenset(value)
        if hasattr(value, "__iter__"):
            return type(value), tuple(map(_to_hashable, value))
        return (type(value), _to_hashable(vars(value))) if hasattr(value, "__dict__") else object()
    return value  # type: ignore[no-any-return]


def _return_time(op: Operation) -> float:
    return math.inf if op.returned is None else op.returned


class _Search:
    """Depth-first searches for an order, which share a number of steps."""

    def __init__(self, model: Any, steps: int) -> None:
        self._model, self._steps = model, steps
        names = getattr(model, "read_only", ())
        self.read_only = (names,) if isinstance(names, str) else names

    def find_culprit(self, operations: Sequence[Operation]) -> Operation | None:
        """Return the first operation whose return no order gets past, or None."""
        model, read_only = self._model, self.read_only
        closed = sorted((op for op in operations if op.returned is not None), key=_return_time)
        ops = closed + [op for op in operations if op.returned is None and op.name not in read_only]
        keys = int(getattr(model, "per_key", False))
        calls: list[tuple[Callable[..., Any], Any]] = [
            (getattr(model, op.name), op.args[keys:]) for op in ops
        ]
        uncalled = sorted(range(len(ops)), key=lambda j: -ops[j].called)
        running: list[list[int]] = [[]]  # running[k + 1]: the operations under way when ops[k] returns
        for k, op in enumerate(closed):
            now = [j for j in running[-1] if j >= k]
            while uncalled and ops[uncalled[-1]].called <= _return_time(op):
                now.append(uncalled.pop())
            running.append(sorted(now, key=lambda j: (ops[j].name not in read_only, j)))

        def list_moves(done: int, state: Any, k: int) -> Iterator[tuple[int, Any]]:
            """Yield the operations done, as bits, and the state after each possible next operation."""
            tried = []
            for j in running[k + 1]:
                if done >> j & 1:
                    continue
                self._steps -= 1
                op, (method, args) = ops[j], calls[j]
                after, result = method(state, *args)
                if op.returned is None:
                    if after != state and calls[j] not in tried:  # equal open calls are interchangeable
                        tried.append(calls[j])
                        yield done | 1 << j, after
                elif op.result == result:
                    yield done | 1 << j, after
                    if op.name in read_only:
                        return  # a read that fits now is never better later

        furthest, seen = 0, set[tuple[int, "Hashable"]]()
        stack: list[Iterator[tuple[int, Any]]] = [iter([(0, model.initial)])]
        while stack:
            if self._steps < 0:
                raise Undecided
            if (move := next(stack[-1], None)) is None:
                stack.pop()
                continue
            done, state = move
            k = (~done & (done + 1)).bit_length() - 1  # the first return that has not been explained
            if k >= len(closed):
                return None
            if (key := (done, _to_hashable(state))) not in seen:
                seen.add(key)
                furthest = max(furthest, k)
                stack.append(list_moves(done, state, k))
        return closed[furthest]


class _OfferedResults:
    """A result that equals no other, and notes those with which a search compares it."""

    __hash__ = object.__hash__

    def __init__(self) -> None:
        self.results: list[object] = []

    def __eq__(self, other: object) -> bool:
        if other not in self.results:
            self.results.append(other)
        return False


def _shorten(search: _Search, group: list[Operation], culprit: Operation) -> list[Operation]:
    """Drop operations while the culprit remains the only trouble, and its result keeps a source.

    What is left must not demand a result that the whole history rules out, or it would tell another story.
    """
    end = _return_time(culprit)
    others = [op for op in group if op is not culprit and op.called <= end]
    # What returned after the culprit is still open at that moment.
    opened = [replace(op, returned=None) if _return_time(op) > end else op for op in others]
    anytime = replace(culprit, called=-math.inf, returned=math.inf)

    def fits(*ops: Operation) -> bool:
        return search.find_culprit(ops) is None

    def list_right_results(ops: list[Operation]) -> list[object]:
        offered = _OfferedResults()
        search.find_culprit([*ops, replace(culprit, result=offered)])
        return offered.results

    try:
        others = others if fits(*opened, culprit) else opened
        right = list_right_results(others)
        # A result that was handed out twice makes sense only beside its twin.
        twins = [op for op in others if (op.name, op.result) == (culprit.name, culprit.result)][-1:]
        if culprit.result is None or isinstance(culprit.result, bool) or culprit.name in search.read_only:
            twins = []
        witness = anytime if fits(*others, anytime) else replace(culprit, returned=None)
        chunk = len(others)
        while chunk:
            start, size = 0, len(others)
            while start < len(others):
                rest = others[:start] + others[start + chunk :]
                if (
                    all(twin in rest for twin in twins)
                    and fits(*rest, witness)
                    and not fits(*rest, culprit)
                    and all(result in right for result in list_right_results(rest))
                ):
                    others = rest
                else:
                    start += chunk
            chunk = chunk // 2 or int(len(others) < size)
    except Undecided:
        pass  # the verdict stands, and the list stays longer
    return sorted([*others, culprit], key=lambda op: op.called)


def _describe(operations: list[Operation], culprit: Operation) -> str:
    lines = [f"\n  {op}{'  <- impossible' * (op is culprit)}" for op in operations]
    end = max(_SHOWN_OPERATIONS, 1 + [op is culprit for op in operations].index(True))
    cut = f" ({_SHOWN_OPERATIONS} are shown)" if len(lines) > _SHOWN_OPERATIONS else ""
    what = f"these {len(lines)} operations" if len(lines) > 1 else "this operation"
    return f"no order explains {what}{cut}:{''.join(lines[end - _SHOWN_OPERATIONS : end])}"
