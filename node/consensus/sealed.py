"""Sealed messages: everybody is bound to a value before anybody else's can be read."""

from __future__ import annotations

import hashlib
import hmac
import itertools
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.node.consensus.survey import MOST_AGENTS, survey
from vicinal.node.protocol import Heard, Say, together
from vicinal.node.protocol.part import AgentId

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Mapping, Sequence

    from vicinal.node.protocol.routes import Routes

Record = tuple[Any, ...]
Held = dict[str, Record]  # by its text
Records = dict[AgentId, Held]
DIGEST = hashlib.sha256().digest_size


@dataclass(frozen=True, slots=True)
class RevealedValues:
    """What came out of the seals, the same at every agent.

    Attributes:
        values: agent -> its value; ids ascending. Without those in ``broken``.
        broken: agent -> what it did instead of committing to a value and opening it, in words.
    """

    values: Mapping[AgentId, Any]
    broken: Mapping[AgentId, str]


def sealed(
    me: AgentId,
    value: Any,
    agents: Sequence[AgentId],
    rounds: int,
    secret: str,
    context: str,
    accepts: Callable[[Any], bool] | None = None,
) -> Generator[Say, Heard, RevealedValues]:
    """Commit to a value, hold everybody's commitment, then open, and learn all values.

    First the SHA-256 of id, context, nonce and value is flooded, then nonce and value. The nonce follows from
    secret, context and value, so a new life of this agent that replays its log says the same again, and no
    nonce that is known from another exchange opens this one. The id in the hash makes a commitment that is
    copied from somebody else worthless.

    Guarantee, on every strongly connected graph: all leave in the same round, after 2 ``rounds`` of them;
    nobody says a value before everybody is bound to its own; all honest agents end with the same ``RevealedValues``,
    bit for bit. An agent is believed about itself in the first round of each half only, so second thoughts
    come too late. One that tells neighbours different things is named by all if ``rounds`` is more than the
    diameter of the graph without it (N - 1 is, if that is connected). What others have said must be handed on
    as it was heard: records carry no signatures.

    Reports how many agents' commitments, and then values, it holds.

    Args:
        me: the own id.
        value: None, bool, int, float, str, bytes and tuples of them.
        agents: all ids, as ``survey`` finds them.
        rounds: the diameter or any larger number, the same at every agent.
        secret: known to this agent alone; whoever guesses it can read the value too early.
        context: of ``AgentConfig.context``, the same at every agent. Where a computation starts again it is another
            one; two exchanges that share one would show who says the same in both.
        accepts: whether somebody's value is well formed; one that is not is named in ``broken``.
    Raises:
        TypeError: if the value is not of these types.
    """
    own = _bound(me, value, secret, context)
    seals: Records = {}
    yield from _flood(me, own.record, seals, rounds, "sealing")
    return (yield from own.opened(seals, agents, rounds, accepts))


def surveyed(
    me: AgentId,
    value: Any,
    secret: str,
    context: str,
    accepts: Callable[[Any], bool] | None = None,
) -> Generator[Say, Heard, tuple[Routes, Generator[Say, Heard, RevealedValues]]]:
    """``sealed`` for those who do not know one another yet: commitments travel with the survey.

    Returns:
        What the survey finds, and what is left to do: to open, in as many rounds as the diameter. All are
        bound by then.
    """
    own, seals = _bound(me, value, secret, context), dict[AgentId, Held]()
    routes: Routes = yield from together(
        lambda _: survey(me), lambda _: _spread(me, own.record, seals, "sealing")
    )
    return routes, own.opened(seals, routes.agents, routes.diameter, accepts)


@dataclass(frozen=True, slots=True)
class _CommittedAgent:
    """An agent that has made up its mind."""

    me: AgentId
    value: Any
    nonce: bytes
    context: str

    @property
    def record(self) -> Record:
        """Its commitment."""
        return (seal(self.me, self.context, self.nonce, self.value),)

    def opened(
        self,
        seals: Records,
        agents: Sequence[AgentId],
        rounds: int,
        accepts: Callable[[Any], bool] | None,
    ) -> Generator[Say, Heard, RevealedValues]:
        """Open when all commitments are held, and see who keeps to its own."""
        openings: Records = {}
        yield from _flood(self.me, (self.nonce, self.value), openings, rounds, "opening")
        return _judged(self.context, agents, seals, openings, accepts)


def _bound(me: AgentId, value: Any, secret: str, context: str) -> _CommittedAgent:
    if not _plain(value):
        raise TypeError(f"expected None, a bool, number, text, bytes or a tuple of them, got {value!r:.100}")
    return _CommittedAgent(
        me, value, hmac.digest(secret.encode(), _text(me, context, value), "sha256"), context
    )


def _judged(
    context: str,
    agents: Sequence[AgentId],
    seals: Records,
    openings: Records,
    accepts: Callable[[Any], bool] | None,
) -> RevealedValues:
    values: dict[AgentId, Any] = {}
    broken: dict[AgentId, str] = {}
    for i in sorted(agents):
        committed, told = (
            tuple(held[text] for text in sorted(held)) for held in (seals.get(i, {}), openings.get(i, {}))
        )
        fault = _fault(i, context, committed, told, accepts)
        if fault is None:
            values[i] = told[0][1]
        else:
            broken[i] = fault
    return RevealedValues(values, broken)


def seal(agent: AgentId, context: str, nonce: bytes, value: Any) -> bytes:
    """The commitment of this agent to this value."""
    return hashlib.sha256(nonce + _text(agent, context, value)).digest()


def _text(agent: AgentId, context: str, value: Any) -> bytes:
    # repr of plain values tells 1 from 1.0 and True, and gives every float exactly.
    return repr((context, agent, value)).encode()


def drawn_secret(seed: int, agent: AgentId) -> str:
    """The secret that an environment may tell an agent beside its utility: it follows from the scenario's
    seed, which agents are not told, so a scenario that is loaded again is the same."""
    return hashlib.sha256(f"sealed/{seed}/{agent}".encode()).hexdigest()


def _fault(
    agent: AgentId,
    context: str,
    seals: tuple[Record, ...],
    openings: tuple[Record, ...],
    accepts: Callable[[Any], bool] | None,
) -> str | None:
    if not seals:
        return "did not commit to a value"
    if len(seals) > 1:
        return "committed to different values towards different neighbours"
    if not openings:
        return "did not open its commitment"
    if len(openings) > 1:
        return "opened its commitment differently towards different neighbours"
    ((nonce, value),) = openings
    if seal(agent, context, nonce, value) != seals[0][0]:
        return "opened another value than it had committed to"
    if accepts is not None and not accepts(value):
        return f"committed to {value!r:.100}, which is no well-formed value"
    return None


def _flood(me: AgentId, own: Record, held: Records, rounds: int, kind: str) -> Generator[Say, Heard, None]:
    """``_spread`` for so many rounds."""
    spreading = _spread(me, own, held, kind)
    say = next(spreading)
    for _ in range(rounds):
        say = spreading.send((yield say))
    spreading.close()


def _spread(me: AgentId, own: Record, held: Records, kind: str) -> Generator[Say, Heard, None]:
    """Collect every agent's record, and a second one of those that have said two; without end.

    Said are ids and records one after the other, without a tuple for each: a message of thousands of values
    is read twice as fast.
    """
    width = 1 + len(own)

    def well_formed(body: object, src: AgentId) -> bool:
        return (
            type(body) is tuple
            and len(body) % width == 0
            and all(type(i) is str for i in body[::width])
            and all(type(seal) is bytes and len(seal) == DIGEST for seal in body[1::width])
            and (width == 2 or all(map(_plain, body[2::width])))
        )

    held[me] = {repr(own): own}
    fresh: list[Any] = [me, *own]
    for round_ in itertools.count():
        heard = yield Say(tuple(fresh), kind=kind, accepts=well_formed, report=len(held))
        fresh = []
        for j, said in heard.said.items():
            for at in range(0, len(said), width):
                i, record = said[at], said[at + 1 : at + width]
                if (i == j) != (round_ == 0) or (i not in held and len(held) >= MOST_AGENTS):
                    continue
                there = held.setdefault(i, {})
                if (text := repr(record)) not in there and len(there) < 2:
                    there[text] = record
                    fresh += (i, *record)


def _plain(value: Any) -> bool:
    if type(value) is tuple:
        return all(map(_plain, value))
    return value is None or type(value) in (bool, int, float, str, bytes)
