"""Give each agent its own gradient mode of PyTorch, which otherwise belongs to the thread."""

import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from vicinal.node.protocol import Protocol, Say


class GradientMode:
    """One agent's mode. As in a new process, gradients are enabled at first. PyTorch is never imported."""

    __slots__ = ("_is_enabled", "_run")

    def __init__(self, run: Callable[..., Say]) -> None:
        self._run = run  # calls each step, perhaps in a context of its own
        self._is_enabled = True

    def step(self, protocol: Protocol, heard: Any) -> Say:
        """Resume the agent's protocol in this mode, and restore the thread's mode afterwards."""
        outside = _swap_mode(self._is_enabled) if "torch" in sys.modules else True
        try:
            return self._run(protocol.send, heard)
        finally:
            if "torch" in sys.modules:  # this step may have imported it
                self._is_enabled = _swap_mode(outside)


def _swap_mode(is_enabled: bool) -> bool:
    """Set the thread's mode, and return the previous one."""
    torch = sys.modules["torch"]
    if not hasattr(torch, "set_grad_enabled"):  # another module of that name
        return True
    previous: bool = torch.is_grad_enabled()
    if previous != is_enabled:
        torch.set_grad_enabled(is_enabled)
    return previous
