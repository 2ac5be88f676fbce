"""What ``Simulation.hold`` returns."""

from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from vicinal._explore.simulating.holds import Trap
    from vicinal._explore.simulating.seeded_run import SeededRun


class HeldMessage(NamedTuple):
    """A message that ``Simulation.hold`` has caught. ``sent`` is in virtual seconds."""

    sender: Any
    receiver: Any
    body: Any
    sent: float


class Hold:
    """The messages that one call of ``Simulation.hold`` keeps back."""

    def __init__(self, world: SeededRun, trap: Trap) -> None:
        self._world = world
        self._trap = trap

    @property
    def messages(self) -> list[HeldMessage]:
        """What it has caught, in the order of sending. The messages stay listed after the release."""
        nodes = self._world.setup.nodes.by_id
        with self._world.code.use():
            return [
                HeldMessage(nodes[x.sender], nodes[x.receiver], x.read_body(), x.sent)
                for x in self._trap.caught
            ]

    def release(self) -> None:
        """Send the messages on with their ordinary delay, even through a partition, and catch no more.

        Raises:
            RuntimeError: if no message is waiting, because such a story does not test what it claims.
        """
        self._world.require_open()
        if not self._trap.waiting:
            state = "its messages were already released" if self._trap.caught else "it has caught no message"
            raise RuntimeError(
                f"release: nothing is held, because {state}; check the arguments of hold, or wait with "
                "run_until(lambda net: held.messages)"
            )
        self._world.release(self._trap)
