"""An agent's own part of the graph: the attributes of its node and of its edges."""

import hashlib
import json
from collections import Counter
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from vicinal.node._values.attribute_values import ADVICE, unpack_attribute
from vicinal.node._values.nodes import Nodes

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentConfig

# Many graphs have attributes that nobody reads, such as a random layout. A change in those must not
# invalidate a sweep or a store, so attributes count only once an agent has read some. These tables hold the
# number of reads in this process, and a function to call before the next read.
READS = Counter[str]()  # by agent id
BEFORE_NEXT_READ: dict[tuple[str, str], Callable[[], None]] = {}  # by launch and agent id


class ConfigProperty[Value]:
    """A cached property of ``AgentConfig`` that only protocol functions have, and mechanisms lack."""

    def __init__(self, compute: Callable[[Any], Value]) -> None:
        self._compute = compute
        self._name = compute.__name__

    def __get__(self, config: AgentConfig | None, owner: object = None) -> Value:
        used: dict[str, Value] | None = None if config is None else config._used
        if used is None:
            raise AttributeError(f"config.{self._name}: a mechanism does not have it")
        if self._name not in used:
            used[self._name] = self._compute(config)
        return used[self._name]


def read_edges(config: AgentConfig, node: Any, side: str, neighbours: Iterable[Any]) -> dict[Any, Any]:
    """Return the attributes of a node's edges "in" or "out", and of any self-loop, by the other end."""
    nodes = _require_nodes(config)
    agent = nodes.ids[node]
    edges = _read_part(config, agent, side)
    ends = {nodes.ids[neighbour] for neighbour in neighbours} | (edges.keys() & {agent})
    return nodes.index({j: edges.get(j, {}) for j in ends})


def read_attributes(config: AgentConfig, node: Any) -> dict[Any, Any]:
    """Return the attributes of the agent's node."""
    return _read_part(config, _require_nodes(config).ids[node], "node")


def _require_nodes(config: AgentConfig) -> Nodes:
    if not config._nodes:
        raise AttributeError("a mechanism does not get the attributes of the graph")
    return Nodes(config._nodes)


def _read_part(config: AgentConfig, agent: str, part: str) -> dict[Any, Any]:
    READS[agent] += 1
    if announce := BEFORE_NEXT_READ.pop((config.voice, agent), None):
        announce()
    return unpack_attribute(config._own_graph[part]) if config._own_graph else {}


def digest_attributes(attributes: object) -> str:
    """Return the SHA-256 of attributes in their JSON form, without the advice in their errors."""
    text = json.dumps(attributes, sort_keys=True)
    if ADVICE in text:
        text = json.dumps(json.loads(text, object_hook=_drop_advice))
    return hashlib.sha256(text.encode()).hexdigest()


def _drop_advice(table: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in table.items() if key != ADVICE}
