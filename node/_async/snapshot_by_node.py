"""Show conditions a snapshot by node, while the simulator keeps its own by id."""

from dataclasses import dataclass, field, fields
from typing import TYPE_CHECKING, Any

from vicinal.node._async.conditions import Snapshot

if TYPE_CHECKING:
    from vicinal.node._values.nodes import Nodes


class _Mirrored(dict[str, Any]):
    """A dict by id that keeps a copy ``by_node``, so that a step of one agent costs no pass over all."""

    def __init__(self, values: Any, nodes: Nodes) -> None:
        super().__init__(values)
        self._nodes = nodes
        self.by_node = nodes.index(self)
        self.is_in_order = True

    def __reduce__(self) -> tuple[Any, ...]:
        return _Mirrored, (dict(self), self._nodes)

    def __setitem__(self, agent: str, value: Any) -> None:
        if agent not in self:
            self.is_in_order = False
        elif self[agent] is value:
            return
        super().__setitem__(agent, value)
        self.by_node[self._nodes.by_id[agent]] = value

    def pop(self, agent: str, default: Any = None, /) -> Any:
        self.by_node.pop(self._nodes.by_id[agent], None)
        return super().pop(agent, default)

    def restore_order(self) -> None:
        """Put the copy in the graph's order again, after agents were added."""
        self.by_node.clear()
        self.by_node.update(self._nodes.index(self))
        self.is_in_order = True


@dataclass
class SnapshotByNode(Snapshot):
    """A snapshot by id. Once a condition has seen it, only ``now`` and its dicts' entries may change."""

    nodes: Nodes = field(repr=False, compare=False, kw_only=True)

    def __post_init__(self) -> None:
        self.states = self._states = self._mirror(self.states)
        self.results = self._results = self._mirror(self.results)
        self._view: Snapshot | None = None

    def _mirror(self, by_id: dict[str, Any]) -> _Mirrored:
        """Return a dict with its mirror. Copies that ``replace`` makes share it, as they do other fields."""
        return by_id if isinstance(by_id, _Mirrored) else _Mirrored(by_id, self.nodes)

    def _as_seen(self) -> Snapshot:
        if (view := self._view) is None:
            view = self._view = Snapshot(**{f.name: getattr(self, f.name) for f in fields(Snapshot)})
            view.states = self._states.by_node
            view.results = self._results.by_node
            view.clock_rates = self.nodes.index(self.clock_rates)
        if not self._states.is_in_order:
            self._states.restore_order()
        if not self._results.is_in_order:
            self._results.restore_order()
        view.now = self.now
        return view
