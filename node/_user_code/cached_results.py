"""Let a function of ``functools.cache`` give the same results in another process as it does in the program.

The program may have changed a cached result, as with ``get_settings().quorum = 3``, and another process would
miss that. So the results are sent along. The other process still calls the function, for its side effects,
and takes the program's result only if its own differs. If a result cannot be copied whole, say because it
holds a lock, the attributes and entries that can be copied are sent.
"""

import ast
import contextlib
import functools
import gc
from collections.abc import Callable, Iterable, Iterator
from enum import Enum
from itertools import batched
from types import SimpleNamespace
from typing import Any, NamedTuple

from vicinal.errors import UserError
from vicinal.node._user_code.instance_dict import read_instance_dict
from vicinal.node._user_code.shared_state.digests import digest_value
from vicinal.node._user_code.shared_state.variables import CACHED_FUNCTION
from vicinal.node._user_code.source_files import is_users_module

# Arbitrary. A larger cache is taken to hold computations and not settings, so each process fills its own.
MAX_CACHED_RESULTS = 1000
_MAX_TRIED_PARTS = 200  # arbitrary; the parts that are tried of a result that cannot be copied whole
_SCALARS = (type(None), bool, int, float, complex, str, bytes)
# The attribute in which a result of ``stand_in_for`` keeps its ``_Source``.
_SOURCE = "__vicinal_source__"


class CachedCall(NamedTuple):
    """The arguments of a call, as a cache tells them apart."""

    arguments: tuple[object, ...]
    keywords: tuple[tuple[str, object], ...]

    def repeat(self, function: Callable[..., object]) -> object:
        """Return what a function gives for these arguments."""
        return function(*self.arguments, **dict(self.keywords))


class SentResult(NamedTuple):
    """The program's result of a call.

    Attributes:
        parts: the copied parts of the result, each under the path of keys that leads to it. The path of the
            whole result is ``()``.
    """

    call: CachedCall
    digest: str
    parts: dict[tuple[object, ...], object]


def find_cached_function(value: Any) -> Any:
    """Return the user's cached function that a variable holds, also as a class or static method, or None."""
    function = value.__func__ if type(value) in (classmethod, staticmethod) else value
    is_users = type(function) is CACHED_FUNCTION and is_users_module(getattr(function, "__module__", None))
    return function if is_users else None


def list_cached_settings(cached: Any) -> dict[CachedCall, object]:
    """Return the cached results that may be settings: mutable ones, and that of a call without arguments.

    A call is left out if another process could not have equal arguments.
    """
    if cached.cache_info().currsize > MAX_CACHED_RESULTS:
        return {}
    return {
        call: result
        for call, result in _list_entries(cached)
        if _is_plain(call) and (call == ((), ()) or not _is_plain(result))
    }


def list_literal_calls(value: object) -> list[str]:
    """Return the arguments of each call in ``list_cached_settings`` as text, if they are literals."""
    if type(value) is not CACHED_FUNCTION or not find_cached_function(value):
        return []
    texts = []
    for call in list_cached_settings(value):
        with contextlib.suppress(ValueError, SyntaxError):  # an argument is a class, say
            texts.append(repr(ast.literal_eval(repr(tuple(call)))))
    return texts


def repeat_calls(function: Any, texts: Iterable[str]) -> list[object]:
    """Return what a function gives for the calls of ``list_literal_calls``."""
    return [CachedCall(*ast.literal_eval(text)).repeat(function) for text in texts]


def list_unused_results(cached: Any) -> list[SentResult]:
    """Return the results that this process has received for a function, and that no call has used yet."""
    source = vars(cached).get(_SOURCE)
    return [] if source is None else list(source.sent.values())


def digest_result(result: object) -> str:
    """Return a digest without the private state of libraries' objects, such as that of a connection."""
    return digest_value(result, lambda cls: is_users_module(cls.__module__), opens_libraries=False)


def choose_parts(result: object, can_copy: Callable[[object], bool]) -> dict[tuple[object, ...], object]:
    """Return the largest parts of a result that can be copied, as for ``SentResult``."""
    parts: dict[tuple[object, ...], object] = {}
    opened: set[int] = set()
    candidates: list[tuple[tuple[object, ...], object]] = [((), result)]
    for path, value in candidates:  # the list grows
        if id(value) in opened:
            continue
        if can_copy(value):
            parts[path] = value
        elif (table := _open_table(value)) and len(candidates) + len(table) <= _MAX_TRIED_PARTS:
            opened.add(id(value))
            candidates += [((*path, key), item) for key, item in table.items() if _is_plain(key)]
    return parts


def _open_table(value: Any) -> dict[Any, Any] | None:
    """Return the entries of a dict, or the attributes of an object of the user's."""
    if type(value) is dict:
        return value
    is_object = type(value) is SimpleNamespace or is_users_module(type(value).__module__)
    return read_instance_dict(value) if is_object else None


def _put_part(result: object, path: tuple[object, ...], part: object) -> None:
    """Put one part of the program's result into this process's result.

    Do nothing if that has an equal part, or lacks the container for it.
    """
    table = _open_table(result)
    for key in path[:-1]:
        table = _open_table(table.get(key)) if table else None
    key = path[-1]
    if table is not None and (key not in table or digest_result(table[key]) != digest_result(part)):
        table[key] = part


def stand_in_for(cached: Any) -> object:
    """Return a replacement for a cached function, for ``receive_results`` to fill. Pickles refer to this."""
    source = _Source(vars(cached)[_SOURCE].original if _SOURCE in vars(cached) else cached)
    stand_in = functools.update_wrapper(functools.lru_cache(**cached.cache_parameters())(source), cached)
    vars(stand_in).update({"__wrapped__": cached.__wrapped__, _SOURCE: source})
    return stand_in


def receive_results(stand_in: object, results: Iterable[SentResult]) -> None:
    """Give a function of ``stand_in_for`` the program's results. Pickles refer to this."""
    vars(stand_in)[_SOURCE].sent.update((result.call, result) for result in results)


class _Source:
    """The function behind the cache of a replacement. It prefers the results that the program has sent.

    Each of those is used only once, so after ``cache_clear`` the result is computed again.
    """

    def __init__(self, original: Any) -> None:
        self.original = original
        self.sent: dict[CachedCall, SentResult] = {}

    def __call__(self, /, *arguments: object, **keywords: object) -> object:
        call = CachedCall(arguments, tuple(keywords.items()))
        if (sent := self.sent.get(call)) is None:
            return self.original.__wrapped__(*arguments, **keywords)
        own = self.original(*arguments, **keywords)  # an import may have kept this very object
        result = own if digest_result(own) == sent.digest else self._adopt(own, sent)
        self.sent.pop(call, None)
        return result

    def _adopt(self, own: object, sent: SentResult) -> object:
        """Return the program's result, or this process's own with the program's parts."""
        if () in sent.parts:
            return sent.parts[()]
        for path, part in sent.parts.items():
            _put_part(own, path, part)
        if digest_result(own) != sent.digest:
            name = self.original.__qualname__
            raise UserError(
                f"the cached result of {name} has another value in your program than in this process, in "
                f"a part that is too large or cannot be pickled; make your change inside {name}, or call "
                f"{name}.cache_clear() before the run if each process may have a new result"
            )
        return own


def _is_plain(value: object) -> bool:
    """Return whether a value cannot be changed, and equals its copy in another process."""
    if isinstance(value, tuple | frozenset):
        return all(map(_is_plain, value))
    return isinstance(value, (*_SCALARS, Enum, type))


def _list_entries(cached: Any) -> Iterator[tuple[CachedCall, object]]:
    """Yield the calls and results in a cache, which only the garbage collector can list."""
    parameters = cached.cache_parameters()
    parts = gc.get_referents(cached)
    table = next(x for x in reversed(parts) if type(x) is dict and x is not vars(cached))
    if parameters["maxsize"] is None:
        pairs: Iterable[tuple[object, object]] = list(table.items())
    else:  # the values are opaque; the referents are the cache's class, then (key, result, class) of each
        links = batched(parts[1 : 1 + 3 * len(table)], 3, strict=True)
        pairs = [(key, result) for key, result, _ in links]
    for key, result in pairs:
        yield _read_key(key, is_typed=parameters["typed"]), result


def _read_key(key: Any, *, is_typed: bool) -> CachedCall:
    """Return the call for a key, which holds the arguments, a marker, the keywords, and perhaps the types."""
    if type(key) is not tuple:
        return CachedCall((key,), ())
    count = next((k for k, part in enumerate(key) if type(part) is object), None)
    if count is None:
        return CachedCall(key[: len(key) // 2] if is_typed else key, ())
    named = (len(key) - 1 - 2 * count) // 3 if is_typed else (len(key) - 1 - count) // 2
    parts = key[count + 1 : count + 1 + 2 * named]
    return CachedCall(key[:count], tuple(batched(parts, 2, strict=True)))
