"""The ``state`` of a node or a channel, which shows those of its channels under their names."""

from collections.abc import Callable
from typing import Any

from vicinal.node._async.channel_names import qualify_name


class NodeState:
    """Keeps the channels' states within sight of conditions, whatever is assigned.

    Args:
        value: what ``state`` is now.
        on_lost_change: called with a description if the agent has put a value under a channel's name.
        place: the state that shows this one, and the name under which it does.
    """

    __slots__ = ("_on_lost_change", "_place", "channels", "value")

    def __init__(
        self, value: Any, on_lost_change: Callable[[str], None], place: tuple[NodeState, str] | None = None
    ) -> None:
        self.value = value
        self.channels: dict[str, NodeState] = {}
        self._on_lost_change = on_lost_change
        self._place = place

    def add_channel(self, name: str) -> NodeState:
        """Return the empty state of a new channel."""
        _require_dict(self.value, name)
        if name in self.value:
            raise ValueError(f"channel: {_describe_clash(name)}")
        state = self.channels[name] = NodeState({}, self._on_lost_change, (self, name))
        self.value[name] = state.value
        return state

    def assign(self, value: object) -> None:
        """Replace the value, and keep the channels' states."""
        if self.channels:
            _require_dict(value, next(iter(self.channels)))
        if self._place is not None:
            outer, name = self._place
            outer.restore_channels()  # or else this would hide a lost change
            outer.value[name] = value
        self.value = value
        self.restore_channels()

    def restore_channels(self) -> None:
        """Put back the channels' states, which the agent may have deleted or replaced."""
        for name, state in self.channels.items():
            if state.channels:
                state.restore_channels()
            if self.value.setdefault(name, state.value) is not state.value:
                self.value[name] = state.value
                self._on_lost_change(f"an assigned value is lost: {_describe_clash(name)}")

    def flatten(self) -> Any:
        """Return the value, in which ``name/key`` stands for each key of a channel's state."""
        if not self.channels:
            return self.value
        flat = {key: value for key, value in self.value.items() if key not in self.channels}
        for name, state in self.channels.items():
            if isinstance(entries := state.flatten(), dict):
                flat.update((qualify_name(name, str(key)), value) for key, value in entries.items())
            else:
                flat[name] = entries
        return flat


def _require_dict(value: object, channel: str) -> None:
    if not isinstance(value, dict):
        raise TypeError(
            f"node.state is a {type(value).__name__}; expected a dict, which can show the state of the "
            f"channel {channel!r}. Run the agent that assigns it on a channel too"
        )


def _describe_clash(name: str) -> str:
    return f"node.state[{name!r}] is needed for the state of the channel of that name; rename one of them"
