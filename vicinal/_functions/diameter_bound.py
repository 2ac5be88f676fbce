"""Measure the diameter for ``all_settled``, in messages that travel with a function's own."""

from typing import TYPE_CHECKING

from vicinal.node._values.nodes import Nodes
from vicinal.node.consensus.spanning_tree import convergecast
from vicinal.node.protocol import Heard, Say, shapes

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, Protocol

_SURVEY_MESSAGE = shapes.row(shapes.exactly(bytes), shapes.COUNT)


class DiameterBound:
    """One agent's part of the measurement. All connected agents find the same bound, in the same round.

    Attributes:
        say: what to send in this round, which is nothing once the bound is known.
        value: an upper bound on the diameter, at least 1, or None until it is known.
    """

    def __init__(self, config: AgentConfig) -> None:
        self._protocol = _bound_diameter(config)
        self.say = next(self._protocol)
        self.value: int | None = None
        self._latest_bodies: dict[str, object] | None = None
        self._skipped = 0

    def end_round(self, bodies: dict[str, object]) -> None:
        """Take in the neighbours' messages. About half of all rounds bring no news, and need no step."""
        if self._skipped < self.say.steady and bodies == self._latest_bodies:
            self._skipped += 1
            return
        try:
            self.say = self._protocol.send(Heard(bodies, skipped=self._skipped))
        except StopIteration as stop:
            self.value = max(stop.value, 1)
            self.say = Say()
        self._latest_bodies = bodies
        self._skipped = 0


def _bound_diameter(config: AgentConfig) -> Protocol:
    """Return the same upper bound on the diameter at all connected agents, in the same round."""
    if not config._places:
        return (yield from convergecast(config.agent)).diameter
    reached, diameter = yield from _survey_with_bits(config._places[config.agent])
    if unheard := Nodes(config._nodes).select(
        j for j in config.out_neighbours if not reached >> config._places[j] & 1
    ):
        raise ValueError(
            f"config.all_settled: no path leads back from {unheard[0]!r}, so this agent cannot learn whether "
            "that one has settled; on such a graph, let each agent return alone, or fix the number of rounds"
        )
    return diameter


def _survey_with_bits(place: int) -> Protocol:
    """Return a bit for each agent that can reach this one, and the diameter.

    This is ``survey``, whose proof applies, without its routes, which take 650 MB for 3,000 agents.
    """
    reached = 1 << place
    is_complete = False
    largest = rounds = 0
    while not (is_complete and rounds >= 2 * largest + 2):
        heard = yield Say((encode_bits(reached), largest), accepts=_SURVEY_MESSAGE)
        before = reached
        for bits, eccentricity in heard.messages.values():
            reached |= int.from_bytes(bits)
            largest = max(largest, eccentricity)
        if reached == before and not is_complete:
            is_complete = True
            largest = max(largest, rounds)
        rounds += 1
    return reached, largest


def encode_bits(bits: int) -> bytes:
    """Return the fewest bytes from which ``int.from_bytes`` gives these bits."""
    return bits.to_bytes((bits.bit_length() + 7) // 8)
