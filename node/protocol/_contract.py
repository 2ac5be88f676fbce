"""Explain how a user's function breaks the contract of a protocol, with its name, file and line.

Only what could not run anyway is refused: an object that behaves like a generator or a ``Say`` is accepted.
"""

import inspect
from collections.abc import Callable, Generator, Iterable
from typing import Any

from vicinal._base.annotations import read_signature
from vicinal.node._user_code.source_files import format_location, is_vicinal_file
from vicinal.node.protocol._rules.stopping import SETTLING_KIND, is_settling
from vicinal.node.protocol._rules.world import ANY_KIND
from vicinal.node.protocol._short_repr import ShortRepr

_TABLE_EXAMPLES = {"to": "{neighbour: message}", "record": "{name: number}"}
_SHORT = ShortRepr()
_SHORT.maxstring = _SHORT.maxother = 60


def format_round(agent: str, round_: int, kind: str = "") -> str:
    """Return the place of an error in a run, such as "agent a, round 3 (average)".

    Code belongs to the round of the message that it leads up to.
    """
    if kind == ANY_KIND:
        return f"the world, round {round_}"
    if is_settling(kind):
        kind = kind.removesuffix(SETTLING_KIND)
    return f"agent {agent}, round {round_} ({kind})" if kind else f"agent {agent}, round {round_}"


class RefusalNote(str):
    """The note on an error for a message that cannot be sent."""

    sender: str


def note_refused_message(error: Exception, sender: str, round_: int, kind: str) -> None:
    """Add the place in the run to an error for a message that cannot be sent."""
    note = RefusalNote(format_round(sender, round_, kind))
    note.sender = sender
    error.add_note(note)


def start_protocol(function: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Any:
    """Call a user's protocol function, and return its generator.

    If the function has other parameters or gives no generator, return one that raises a TypeError at its
    first step. Whoever steps it adds the agent and the round.
    """
    try:
        protocol = function(*arguments, **keywords)
    except TypeError as error:
        if not _rejects_arguments(function, arguments, keywords):
            raise
        return _fail_at_first_step(f"{error}{locate_definition(function)}")
    if hasattr(protocol, "__next__"):
        return protocol
    return _fail_at_first_step(_explain_missing_generator(function, protocol))


def require_say(yielded: Any, protocol: object, tables: Iterable[str] = ()) -> None:
    """Raise TypeError if the value that a protocol has just yielded cannot serve as a ``Say``.

    Args:
        tables: the fields, of ``to`` and ``record``, that must be mappings.
    """
    if isinstance(yielded, type) or not (hasattr(yielded, "body") and hasattr(yielded, "kind")):
        name, location = _locate_yield(protocol)
        advice = "; run another protocol with `yield from`" if inspect.isgenerator(yielded) else ""
        raise TypeError(f"{name} yielded {_SHORT.repr(yielded)}; expected Say(...){advice}{location}")
    for field in tables:
        table = getattr(yielded, field)
        if not hasattr(table, "values") and (table is not None or field == "to"):
            name, location = _locate_yield(protocol)
            raise TypeError(
                f"{name} yielded Say({field}={_SHORT.repr(table)}); "
                f"expected {field}={_TABLE_EXAMPLES[field]}{location}"
            )


def add_yield_location(error: Exception, protocol: object) -> None:
    """Add to the text of an error the line in which a protocol has yielded the message that is refused."""
    error.args = (f"{error}{_locate_yield(protocol)[1]}",)


def require_generator(protocol: object) -> None:
    """Raise TypeError if something that was passed as a running protocol cannot be stepped."""
    if not hasattr(protocol, "__next__"):
        raise TypeError(
            f"the protocol is {_SHORT.repr(protocol)}; expected a generator, from calling a function that "
            "yields Say(...)"
        )


def locate_definition(function: Callable[..., Any]) -> str:
    """Return " (FILE, line N)" for the definition of a function or method, or "" if it has no source."""
    code = getattr(inspect.unwrap(function), "__code__", None)
    return "" if code is None else format_location(code.co_filename, code.co_firstlineno)


def name_function(function: Callable[..., Any]) -> str:
    """Return the name of a function for an error message, with its class if it is a method."""
    return str(getattr(function, "__qualname__", "the protocol")).rpartition("<locals>.")[2]


def _locate_yield(protocol: Any) -> tuple[str, str]:
    """Return the name of the function in which a protocol is suspended, and " (FILE, line N)"."""
    while inspect.isgenerator(inner := getattr(protocol, "gi_yieldfrom", None)):
        if inner.gi_code.co_name == "_exchange" and is_vicinal_file(inner.gi_code.co_filename):
            break  # `config.world.act`, whose caller has chosen the message
        protocol = inner
    frame = getattr(protocol, "gi_frame", None)
    if frame is None:
        return "the protocol", ""
    if is_vicinal_file(frame.f_code.co_filename) and "protocol" in frame.f_locals:
        return _locate_yield(frame.f_locals["protocol"])  # the user's, whose messages this one forwards
    name = frame.f_code.co_qualname.rpartition("<locals>.")[2]
    return name, format_location(frame.f_code.co_filename, frame.f_lineno)


def _rejects_arguments(
    function: Callable[..., Any], arguments: tuple[Any, ...], keywords: dict[str, Any]
) -> bool:
    try:
        read_signature(function).bind(*arguments, **keywords)
    except TypeError:
        return True
    return False


def _explain_missing_generator(function: Callable[..., Any], returned: object) -> str:
    name, location = name_function(function), locate_definition(function)
    if inspect.iscoroutine(returned):
        returned.close()  # or Python would warn that it was never awaited
        if not inspect.iscoroutinefunction(function):
            return f"{name} returns a coroutine; to run it as an async agent, give it a duration{location}"
    if inspect.iscoroutine(returned) or inspect.isasyncgen(returned):
        return f"{name} is an `async def` function; expected a plain `def` that yields Say(...){location}"
    return (
        f"{name} has no `yield`, and returned {_SHORT.repr(returned)}; "
        f"expected a function that yields Say(...) in each round{location}"
    )


def _fail_at_first_step(text: str) -> Generator[Any, Any, Any]:
    yield from ()
    raise TypeError(text)
