"""Commit and reveal: every agent commits to a value before it can read any other agent's value."""

import hashlib
import hmac
import itertools
from collections.abc import Callable, Generator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from vicinal.node._values.node_order import sort_nodes
from vicinal.node.consensus.survey import MAX_AGENTS, survey
from vicinal.node.protocol import Heard, Say, together
from vicinal.node.protocol._stepping.changed_diameter import require_diameter_bound
from vicinal.node.protocol.agent_config import AgentId
from vicinal.node.protocol.shapes import IDS

if TYPE_CHECKING:
    from vicinal.node.protocol.routes import Routes

Record = tuple[Any, ...]
type Held = dict[AgentId, Any]  # maps each agent to one field of its commitment or revealed value
DIGEST = hashlib.sha256().digest_size
_SCALARS = frozenset((type(None), bool, int, float, str, bytes))


@dataclass(frozen=True, slots=True)
class Records:
    """The commitments or revealed values that an agent has received, stored by field to save memory.

    Attributes:
        digests: each agent's commitment, or the nonce that opens it.
        values: each agent's revealed value; empty for commitments.
        equivocated: the agents of which a second, different record has arrived.
    """

    digests: Held = field(default_factory=dict)
    values: Held = field(default_factory=dict)
    equivocated: set[AgentId] = field(default_factory=set)


@dataclass(frozen=True, slots=True)
class RevealedValues:
    """The result of a commit-and-reveal exchange, identical at all honest agents.

    Attributes:
        values: each agent's value, in order of id, except for the agents in ``broken``.
        broken: a description of the fault of each agent that did not commit and reveal correctly.
    """

    values: Mapping[Any, Any]
    broken: Mapping[Any, str]


def sealed(
    me: AgentId,
    value: Any,
    agents: Sequence[AgentId],
    rounds: int,
    secret: str,
    context: str,
    accepts: Callable[[Any], bool] | None = None,
) -> Generator[Say, Heard, RevealedValues]:
    """Commit to a value, collect all commitments, then reveal the value and collect all values.

    The first phase floods the SHA-256 of id, context, nonce and value. The second floods nonce and value. The
    nonce is derived from secret, context and value, so a restarted agent that replays its log sends the same
    messages, and nonces from other exchanges are useless. The id in the hash defeats copied commitments.

    Guarantee, on a strongly connected graph: all agents return after 2 ``rounds`` rounds, no value is sent
    before all have committed, and all honest agents get bit-identical results. An agent's own record is
    accepted only in the first round of each phase, so it cannot change its mind. An agent that sends
    different records to different neighbours is identified by all if ``rounds`` exceeds the diameter of the
    graph without it (N - 1 does, if that graph is connected). Records are not signed, so agents are trusted
    to forward them unchanged.

    In each round, the protocol reports how many commitments or values it holds.

    Args:
        me: this agent's id.
        value: None, bool, int, float, str, bytes or a tuple of these.
        agents: all ids, as found by ``survey``.
        rounds: an upper bound on the diameter, the same at every agent.
        secret: known only to this agent. An agent that guesses it can learn the value early.
        context: from ``AgentConfig.context``, the same at every agent and different after a restart of the
            computation. Reusing a context would show which agents repeat their value.
        accepts: validates a revealed value. Agents with invalid values are listed in ``broken``.
    Raises:
        TypeError: if the value has an unsupported type.
    """
    committed = _create_commitment(me, value, secret, context)
    commitments = Records()
    yield from _flood_for_rounds(me, committed.record, commitments, rounds, "sealing")
    return (yield from committed.reveal_and_verify(commitments, agents, rounds, accepts))


def surveyed(
    me: AgentId,
    value: Any,
    secret: str,
    context: str,
    accepts: Callable[[Any], bool] | None = None,
) -> Generator[Say, Heard, tuple[Routes, Generator[Say, Heard, RevealedValues]]]:
    """Discover the graph and flood every agent's commitment to its value, using the same messages for both.

    Returns:
        The routes, and the protocol for the reveal phase, which takes as many rounds as the diameter. All
            agents have committed by then.
    """
    committed, commitments = _create_commitment(me, value, secret, context), Records()
    routes: Routes = yield from together(
        lambda _: survey(me), lambda _: _flood_indefinitely(me, committed.record, commitments, "sealing")
    )
    return routes, committed.reveal_and_verify(commitments, routes.agents, routes.diameter, accepts)


@dataclass(frozen=True, slots=True)
class _CommittedAgent:
    """An agent's chosen value and the nonce that opens its commitment."""

    me: AgentId
    value: Any
    nonce: bytes
    context: str

    @property
    def record(self) -> Record:
        """The hash that commits this agent to its value, wrapped in a tuple for flooding."""
        return (seal(self.me, self.context, self.nonce, self.value),)

    def reveal_and_verify(
        self,
        commitments: Records,
        agents: Sequence[AgentId],
        rounds: int,
        accepts: Callable[[Any], bool] | None,
    ) -> Generator[Say, Heard, RevealedValues]:
        """Reveal the value, and verify every agent's value against its commitment."""
        openings = Records()
        yield from _flood_for_rounds(self.me, (self.nonce, self.value), openings, rounds, "opening")
        return _verify_revealed_values(self.context, agents, commitments, openings, accepts)


def _create_commitment(me: AgentId, value: object, secret: str, context: str) -> _CommittedAgent:
    if not _is_plain_value(value):
        raise TypeError(f"expected None, a bool, number, text, bytes or a tuple of them, got {value!r:.100}")
    return _CommittedAgent(
        me, value, hmac.digest(secret.encode(), _commitment_preimage(me, context, value), "sha256"), context
    )


def _verify_revealed_values(
    context: str,
    agents: Sequence[AgentId],
    commitments: Records,
    openings: Records,
    accepts: Callable[[Any], bool] | None,
) -> RevealedValues:
    values: dict[AgentId, Any] = {}
    broken: dict[AgentId, str] = {}
    for i in sort_nodes(agents):
        fault = _find_commitment_fault(i, context, commitments, openings, accepts)
        if fault is None:
            values[i] = openings.values[i]
        else:
            broken[i] = fault
    return RevealedValues(values, broken)


def seal(agent: AgentId, context: str, nonce: bytes, value: object) -> bytes:
    """Return the hash that commits this agent to this value."""
    return hashlib.sha256(nonce + _commitment_preimage(agent, context, value)).digest()


# Cache the hashes, because all agents in one process verify the same commitments. Only integer values use the
# cache. Floats or tuples can compare equal and yet need different hashes, as 0.0 and -0.0 do.
_cached_seal = lru_cache(maxsize=1 << 13)(seal)


def _commitment_preimage(agent: AgentId, context: str, value: object) -> bytes:
    # Hash the repr, because it distinguishes 1, 1.0 and True, and represents every float exactly.
    return repr((context, agent, value)).encode()


def derive_secret(seed: int, agent: AgentId) -> str:
    """Derive an agent's secret from the scenario's seed, for use in its private input.

    Agents do not know the seed. Loading the scenario again gives the same secrets.
    """
    return hashlib.sha256(f"sealed/{seed}/{agent}".encode()).hexdigest()


def _find_commitment_fault(
    agent: AgentId,
    context: str,
    commitments: Records,
    openings: Records,
    accepts: Callable[[Any], bool] | None,
) -> str | None:
    if agent not in commitments.digests:
        return "did not commit to a value"
    if agent in commitments.equivocated:
        return "committed to different values towards different neighbours"
    if agent not in openings.digests:
        return "did not open its commitment"
    if agent in openings.equivocated:
        return "opened its commitment differently towards different neighbours"
    nonce, value = openings.digests[agent], openings.values[agent]
    if (_cached_seal if type(value) is int else seal)(agent, context, nonce, value) != commitments.digests[
        agent
    ]:
        return "opened another value than it had committed to"
    if accepts is not None and not accepts(value):
        return f"committed to {value!r:.100}, which is no well-formed value"
    return None


def _flood_for_rounds(
    me: AgentId, record: Record, records: Records, rounds: int, kind: str
) -> Generator[Say, Heard]:
    """Flood the agents' commitments or revealed values for a fixed number of rounds, collecting them in
    ``records``.
    """
    require_diameter_bound(kind, rounds)
    flooding = _flood_indefinitely(me, record, records, kind)
    say = next(flooding)
    for _ in range(rounds):
        say = flooding.send((yield say))
    flooding.close()


def _flood_indefinitely(me: AgentId, record: Record, records: Records, kind: str) -> Generator[Say, Heard]:
    """Flood the agents' records (commitments or revealed values) indefinitely, into ``records``.
    If two different records of one agent arrive, forward both as proof that it equivocated.

    Messages are flat sequences of ids and fields. For thousands of values, this decodes twice as fast as
    nested tuples.
    """
    width = 1 + len(record)

    def well_formed(body: object, src: AgentId) -> bool:
        return (
            type(body) is tuple
            and len(body) % width == 0
            and (set(map(type, body[::width])) <= {str} or IDS(body[::width]))
            and set(map(type, body[1::width])) <= {bytes}
            and set(map(len, body[1::width])) <= {DIGEST}
            and (width == 2 or _is_plain_value(body[2::width]))
        )

    digests = records.digests
    values = records.values
    revealing = width == 3
    digests[me] = record[0]
    if revealing:
        values[me] = record[1]
    fresh: list[Any] = [me, *record]
    for round_ in itertools.count():
        heard = yield Say(tuple(fresh), kind=kind, accepts=well_formed, report=len(digests))
        fresh = []
        for j, received in heard.messages.items():
            for entry in zip(*[iter(received)] * width, strict=True):
                i = entry[0]
                if (i == j) != (round_ == 0):
                    continue
                if i not in digests:
                    if len(digests) < MAX_AGENTS:
                        digests[i] = entry[1]
                        if revealing:
                            values[i] = entry[2]
                        fresh += entry
                elif (
                    entry[1] != digests[i]
                    or (revealing and entry[2] is not values[i] and repr(entry[2]) != repr(values[i]))
                ) and i not in records.equivocated:
                    records.equivocated.add(i)
                    fresh += entry


def _is_plain_value(value: object) -> bool:
    if type(value) is tuple:
        return _SCALARS.issuperset(map(type, value)) or all(map(_is_plain_value, value))
    return type(value) in _SCALARS
