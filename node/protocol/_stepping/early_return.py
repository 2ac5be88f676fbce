"""Let the agents of a protocol return in different rounds."""

from copy import copy
from dataclasses import replace
from functools import partial
from numbers import Integral
from typing import TYPE_CHECKING, Any

from vicinal.node.protocol._contract import require_say
from vicinal.node.protocol._rules.stopping import MessagesAfterReturns
from vicinal.node.protocol._stepping.changed_diameter import require_diameter_bound
from vicinal.node.protocol.errors import ProtocolMisaligned
from vicinal.node.protocol.protocol import Say

if TYPE_CHECKING:
    from vicinal.node.protocol.protocol import Accepts, Heard, Protocol

# A finished agent cannot know the others' kind, so all use this one. A running agent broadcasts the pair of
# its own kind and body. A finished one broadcasts the rounds since it last knew of a running agent.
_KIND = "until_all_return"


def until_all_return(protocol: Protocol, *, diameter: int) -> Protocol:
    """Run a protocol whose agents return in different rounds, and return this agent's value.

    A function that you pass to ``vicinal.run`` can simply return, unless another phase follows.

    Neighbours hear nothing from an agent that has returned. All agents stop ``diameter`` rounds after the
    last one returns. It needs synchronous rounds, and saves no snapshots.

    A broadcast grows by 2 bytes plus the length of its kind.

    Args:
        protocol: this agent's generator, not yet started.
        diameter: the graph's diameter or an upper bound, the same at all agents.
    Raises:
        TypeError: if ``protocol`` is no generator.
        ValueError: if ``diameter`` is no whole number >= 0.

    Examples:
        >>> import vicinal
        >>> from vicinal.mechanisms import Say, until_all_return
        >>> def wait(rounds):
        ...     for _ in range(rounds):
        ...         heard = yield Say("busy")
        ...     return list(heard.broadcasts.values())
        >>> def protocol(config):
        ...     return (yield from until_all_return(wait(config.private), diameter=1))
        >>> rounds = {0: 1, 1: 3}
        >>> vicinal.run([(0, 1)], protocol, private=rounds, lockstep=True).values
        {0: ['busy'], 1: []}
    """
    if not hasattr(protocol, "send"):
        raise TypeError(
            f"until_all_return: got {protocol!r:.100}; expected a generator, as in search(config)"
        )
    if not _is_count(diameter):
        raise ValueError(f"until_all_return: diameter is {diameter!r:.100}; expected a whole number >= 0")
    require_diameter_bound("until_all_return", diameter)
    try:
        say = next(protocol)
        while True:
            require_say(say, protocol)
            heard = yield _wrap_message(say)
            _require_running_senders(heard, diameter)
            say = protocol.send(_unwrap_messages(heard, say.kind))
    except StopIteration as stop:
        value = stop.value
    finally:
        protocol.close()
    # An agent at distance d from a running one counts at most d - 1. Once none runs, all counts are equal by
    # the time that they reach the diameter.
    quiet = 0
    while quiet < diameter:
        heard = yield Say(quiet + 1, kind=_KIND, accepts=partial(_accepts_wrapped, None, None))
        _require_running_senders(heard, diameter)
        quiet = min([quiet + 1, *(body if type(body) is int else 0 for body in heard.messages.values())])
    return value


def is_waiting(say: Say) -> bool:
    """Return whether a message is that of an agent that has returned inside ``until_all_return``."""
    return say.kind == _KIND and type(say.body) is int


def unwrap_broadcast(kind: str, body: Any) -> tuple[str, Any]:
    """Return the kind and the body that the user's own code has yielded."""
    return (kind, body) if kind != _KIND else ("", None) if type(body) is int else body


def _require_running_senders(heard: Heard, diameter: int) -> None:
    if isinstance(heard.messages, MessagesAfterReturns):
        raise ValueError(
            f"a neighbour has already stopped, with diameter = {diameter}; expected all agents to call "
            "until_all_return with at least the graph's diameter"
        )


def _is_count(value: object) -> bool:
    return isinstance(value, Integral) and int(value) >= 0


def _wrap_message(say: Say) -> Say:
    wrapped = copy(say)
    wrapped.body = (say.kind, say.body)
    wrapped.kind = _KIND
    wrapped.accepts = partial(_accepts_wrapped, say.kind, say.accepts)
    wrapped.snapshot = None
    wrapped.steady = 0
    return wrapped


def _accepts_wrapped(kind: str | None, accepts: Accepts | None, body: Any, sender: str) -> bool:
    """Validate a broadcast. One of another kind passes, so that ``_unwrap_messages`` can name it."""
    if type(body) is int:
        return body > 0
    if type(body) is not tuple or len(body) != 2 or not isinstance(body[0], str):
        return False
    return accepts is None or body[0] != kind or accepts(body[1], sender)


def _unwrap_messages(heard: Heard, kind: str) -> Heard:
    bodies: dict[str, Any] = {}
    for sender, wrapped in heard.messages.items():
        their_kind, bodies[sender] = (kind, None) if type(wrapped) is int else wrapped
        if their_kind != kind:
            raise ProtocolMisaligned(f"agent {sender} sent the kind {their_kind!r}; expected {kind!r}")
    return replace(heard, messages=bodies)
