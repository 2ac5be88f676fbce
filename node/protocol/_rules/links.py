"""What the links do to the messages of a protocol function with ``mechanism.links``.

That depends only on the seed, the round and the link. The sender, the receiver and the trace can therefore
each work it out, and it is the same for every algorithm, in every mode and after every restart.

The rounds that a world takes do not count here, so a function meets the same network as it would without one.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from functools import cached_property, lru_cache
from hashlib import blake2b
from math import ceil, floor
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.node._values.nodes import Nodes
from vicinal.node._values.own_graph import read_edges
from vicinal.node.protocol._rules.churn import Churn, Presence, find_churn
from vicinal.node.protocol._rules.world import ACTING_KINDS, find_world

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId

DOWN = -1  # the message is not sent
LOST = -2  # any other outcome is a delay in rounds
LINK_KEYS = ("loss", "delay", "up")
# In the ``_used`` of the configuration that a function gets, this entry holds ``AgentLinks.active_keys``.
ACTIVE_KEYS = "active link keys"
_DRAW_BYTES = 6
_DRAWS = 2.0 ** (8 * _DRAW_BYTES)  # the number of different draws
_read_number = int.from_bytes  # Python would bind this class method anew for each call

type Bodies = dict[Any, Any]  # by the neighbour's node
# A message on its way: its link's place, the round in which it was sent, the neighbour's node and the body.
# The first two tell any two apart, so sorting never compares bodies.
LateMessage = tuple[int, int, Any, Any]
Queue = defaultdict[int, list[LateMessage]]  # by the round in which they are due


def _start_draws(key: str) -> blake2b:
    """Return what the draws for a key have in common in all rounds.

    A draw is the digest of a copy that has also been given the round's digits. It is a uniform big-endian
    number. Stored runs are replayed, so this must never change. The loops that draw take most of the time of
    a run with links, which is why they spell out these three steps.
    """
    return blake2b(f"{key}/".encode(), digest_size=_DRAW_BYTES)


def _find_draw_limit(chance: float) -> bytes:
    """Return the limit below which a draw lies with this chance. Comparing bytes saves converting each."""
    limit = ceil(chance * _DRAWS)
    return limit.to_bytes(_DRAW_BYTES) if limit < _DRAWS else b"\xff" * (_DRAW_BYTES + 1)


class _LinkSettings:
    """The valid values of all ``LINK_KEYS`` for a link.

    Attributes:
        active_keys: those that make the link differ from a perfect one.
    """

    __slots__ = ("active_keys", "loss_limit", "max_delay", "min_delay", "up")

    def __init__(self, loss: float, delay: float | tuple[float, ...], up: float | tuple[bool, ...]) -> None:
        self.loss_limit = _find_draw_limit(loss)
        self.min_delay, self.max_delay = map(int, delay if isinstance(delay, tuple) else (delay, delay))
        self.up = up
        is_always_up = all(up) if isinstance(up, tuple) else up == 1
        is_active = {"loss": loss > 0, "delay": self.max_delay > 0, "up": not is_always_up}
        self.active_keys = frozenset(key for key in LINK_KEYS if is_active[key])


_share_settings = lru_cache(maxsize=64)(_LinkSettings)  # most runs have the same on all links


def _find_settings(values: Mapping[str, Any]) -> _LinkSettings:
    return _share_settings(*[_to_builtin(values[key]) for key in LINK_KEYS])


def _to_builtin(setting: Any) -> Any:
    """Return a number or a tuple for a setting, which may also be a list or, as an attribute, an array."""
    if isinstance(setting, np.ndarray):
        setting = setting.tolist()
    return tuple(setting) if isinstance(setting, list) else setting


class LinkSchedules:
    """The losses and delays of all rounds on some links, each of which is known by a neighbour's node.

    Its methods take the nodes of the links that are up, and the bodies by node. None or no entry is silence.

    Attributes:
        lost: the messages that ``deliver`` has left out.
    """

    def __init__(self) -> None:
        self.lost = 0
        self._losses: dict[Any, tuple[blake2b, bytes]] = {}  # the start and the limit of the draws
        # The link's place, the start of the draws, the least delay and the number of choices.
        self._delays: dict[Any, tuple[int, blake2b | None, int, int]] = {}

    def add(self, node: Any, direction: str, settings: _LinkSettings, keys: frozenset[str]) -> None:
        """Enter the next link.

        Args:
            direction: the seed, the sender's id and the receiver's.
            keys: those that are active on any of the links.
        """
        if "loss" in settings.active_keys:
            self._losses[node] = _start_draws(f"loss/{direction}"), settings.loss_limit
        if "delay" in keys:
            choices = settings.max_delay - settings.min_delay + 1
            start = _start_draws(f"delay/{direction}") if choices > 1 else None
            self._delays[node] = len(self._delays), start, settings.min_delay, choices

    def deliver(self, nodes: Iterable[Any], bodies: Bodies, round_: int, delivered: Bodies) -> Bodies:
        """Enter the bodies that a round does not lose into ``delivered``, and return that."""
        losses = self._losses
        digits = b"%d" % round_
        for node in nodes:
            body = bodies.get(node)
            if body is None:
                continue
            if node in losses:
                start, limit = losses[node]
                draw = start.copy()
                draw.update(digits)
                if draw.digest() < limit:
                    self.lost += 1
                    continue
            delivered[node] = body
        return delivered

    def delay(self, nodes: Iterable[Any], bodies: Bodies, round_: int, queue: Queue) -> None:
        """Put the bodies that a round does not lose into a queue."""
        if self._losses:
            bodies = self.deliver(nodes, bodies, round_, {})
        digits = b"%d" % round_
        for node in nodes:
            body = bodies.get(node)
            if body is None:
                continue
            place, start, delay, choices = self._delays[node]
            if start is not None:
                draw = start.copy()
                draw.update(digits)
                delay += floor(choices * (_read_number(draw.digest()) / _DRAWS))
            queue[round_ + delay].append((place, round_, node, body))


class EdgeSwitches:
    """Whether some edges are up. Agents that one thread steps together can share the table, and each edge
    is then drawn once in a round. Under churn, an edge also needs both of its ends.
    """

    def __init__(self) -> None:
        self._indices: dict[tuple[str, object], int] = {}
        # For each edge, the start and the limit of its draws, or None and the states that repeat.
        self._edges: list[tuple[blake2b | None, Any]] = []
        self._round = 0
        self._states: list[bool] = []
        # Only under churn: each agent's place, the presences by place, and the places of each edge's ends.
        self._places: dict[AgentId, int] = {}
        self._presences: list[Presence] = []
        self._ends: list[tuple[int, int]] = []
        self._are_present: list[bool] = []  # in the round of the states

    def find_presence(self, churn: Churn, agent: AgentId) -> Presence:
        """Return an agent's presence, which all its edges share."""
        if agent not in self._places:
            self._places[agent] = len(self._presences)
            self._presences.append(Presence(churn, agent))
        return self._presences[self._places[agent]]

    def add(
        self, seed: int, ends: tuple[AgentId, AgentId], settings: _LinkSettings, churn: Churn | None
    ) -> int:
        """Enter an edge unless it is known, and return its index. Both directions share the draw."""
        edge = f"{seed}/{min(ends)}/{max(ends)}"
        up = settings.up if "up" in settings.active_keys else (True,)
        index = self._indices.setdefault((edge, up), len(self._edges))
        if index < len(self._edges):
            return index
        if isinstance(up, tuple):
            self._edges.append((None, up))
        else:
            self._edges.append((_start_draws(f"up/{edge}"), _find_draw_limit(up)))
        if churn is not None:
            for agent in ends:
                self.find_presence(churn, agent)
            self._ends.append((self._places[ends[0]], self._places[ends[1]]))
        return index

    def list_states(self, round_: int) -> list[bool]:
        """Return for each index whether the edge exists in a round."""
        if round_ != self._round:
            self._round = round_
            self._states = []
            self._are_present = []
        states = self._states
        if len(states) == len(self._edges):
            return states
        digits = b"%d" % round_
        known = len(states)
        for start, rule in self._edges[known:]:
            if start is None:
                states.append(bool(rule[round_ % len(rule)]))
            else:
                draw = start.copy()
                draw.update(digits)
                states.append(draw.digest() < rule)
        are_present = self._are_present
        are_present += [presence.is_present(round_) for presence in self._presences[len(are_present) :]]
        for index, (one_end, other_end) in enumerate(self._ends[known:], known):
            if not (are_present[one_end] and are_present[other_end]):
                states[index] = False
        return states


class AgentLinks:
    """One agent's links. Its tables are by the neighbour's node, in the graph's order, and built on demand.

    Attributes:
        acting_kinds: those of the rounds that a world takes, if there is one. The links then stand still.
        spare: the kinds of message that the schedules do not apply to, including those.
        active_keys: those that make any of its links differ from a perfect one. Churn counts as ``up``.
        presence: the agent's own, or None without churn.
        switches: the table of the edges that ``in_switches`` and ``out_switches`` point into.
    """

    def __init__(self, config: AgentConfig, switches: EdgeSwitches) -> None:
        self.acting_kinds = ACTING_KINDS if find_world(config.rules) else frozenset()
        self.spare = self.acting_kinds.union(config.rules["links"]["spare"])
        self._acting_rounds = 0
        self.switches = switches
        self._seed = config.seed
        self._agent = config.agent
        self._nodes = Nodes(config._nodes)
        self._in_settings = _read_settings(config, self._nodes, "in", config.hears)
        self._out_settings = _read_settings(config, self._nodes, "out", config.heard_by)
        distinct = {*self._in_settings.values(), *self._out_settings.values()}
        self.active_keys = frozenset(key for settings in distinct for key in settings.active_keys)
        self._churn = find_churn(config.rules["links"], config.seed)
        self.presence: Presence | None = None
        if self._churn is not None:
            self.presence = switches.find_presence(self._churn, config.agent)
            self.active_keys |= {"up"}

    @cached_property
    def incoming(self) -> LinkSchedules:
        """The schedules of the links from the in-neighbours."""
        schedules = LinkSchedules()
        for node, settings in self._in_settings.items():
            direction = f"{self._seed}/{self._nodes.ids[node]}/{self._agent}"
            schedules.add(node, direction, settings, self.active_keys)
        return schedules

    @cached_property
    def in_switches(self) -> dict[Any, int]:
        """The indices of the edges from the in-neighbours."""
        return self._add_switches(self._in_settings)

    @cached_property
    def out_switches(self) -> dict[Any, int]:
        """The indices of the edges to the out-neighbours."""
        return self._add_switches(self._out_settings)

    def count_round(self, round_: int, kind: str) -> int:
        """Return a driver's round as the links count it. Call this once for each round that has a kind."""
        self._acting_rounds += kind in self.acting_kinds
        return round_ - self._acting_rounds

    def list_down(self, round_: int, kind: str = "") -> list[AgentId]:
        """Return the ids of the out-neighbours to which no message of this kind is sent in a round."""
        if "up" not in self.active_keys or kind in self.spare:
            return []
        indices = self.out_switches
        is_up = self.switches.list_states(round_)
        return [self._nodes.ids[node] for node, index in indices.items() if not is_up[index]]

    def find_outcome(self, receiver: AgentId, round_: int) -> int:
        """Return ``DOWN``, ``LOST`` or the delay of what the agent sends to an out-neighbour in a round."""
        node = self._nodes.by_id[receiver]
        index = self.out_switches[node]
        if not self.switches.list_states(round_)[index]:
            return DOWN
        queue: Queue = defaultdict(list)
        self._outgoing.delay([node], {node: "any message"}, round_, queue)
        return min(queue) - round_ if queue else LOST

    @cached_property
    def _outgoing(self) -> LinkSchedules:
        schedules = LinkSchedules()
        for node, settings in self._out_settings.items():
            direction = f"{self._seed}/{self._agent}/{self._nodes.ids[node]}"
            schedules.add(node, direction, settings, frozenset(LINK_KEYS))
        return schedules

    def _add_switches(self, settings: Mapping[Any, _LinkSettings]) -> dict[Any, int]:
        ids = self._nodes.ids
        add = self.switches.add
        return {j: add(self._seed, (ids[j], self._agent), x, self._churn) for j, x in settings.items()}


def _read_settings(
    config: AgentConfig, nodes: Nodes, side: str, neighbours: tuple[AgentId, ...]
) -> dict[Any, _LinkSettings]:
    table = config.rules["links"]
    others = nodes.select(neighbours)
    attribute_names = {key: table[key] for key in LINK_KEYS if isinstance(table[key], str)}
    if not attribute_names:
        return dict.fromkeys(others, _find_settings(table))
    edges = read_edges(config, nodes.by_id[config.agent], side, others)
    settings = {}
    for node in others:
        own_values = {key: edges[node][name] for key, name in attribute_names.items()}
        settings[node] = _find_settings(table | own_values)
    return settings


def find_links(config: AgentConfig, switches: EdgeSwitches | None = None) -> AgentLinks | None:
    """Return an agent's links, or None unless it runs a protocol function with ``mechanism.links``."""
    if config.agent == find_world(config.rules):
        return None
    if "links" in config.rules and config.rules.get("mechanism") == "protocol":
        return AgentLinks(config, switches or EdgeSwitches())
    return None


def list_active_keys(config: AgentConfig) -> frozenset[str]:
    """Return ``AgentLinks.active_keys`` for the configuration that a function has got, or for a stand-in."""
    keys: frozenset[str] = (getattr(config, "_used", None) or {}).get(ACTIVE_KEYS, frozenset())
    return keys
