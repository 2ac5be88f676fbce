"""The node that ``vicinal.connect`` gives."""

from collections.abc import Callable, Hashable
from typing import TYPE_CHECKING, Any, NoReturn, TypedDict

from vicinal.errors import UserError
from vicinal.node._async.node import Node

if TYPE_CHECKING:
    from vicinal.node._async.port import Port
    from vicinal.node._process.async_agents.connected.agent import ConnectedAgent


class NodeStatus(TypedDict):
    """What ``ConnectedNode.status`` returns."""

    connected: bool
    sent: int
    received: dict[str, int]
    dropped: dict[str, int]
    clock_difference: float


class ConnectedNode(Node):
    """The ``Node`` that ``vicinal.connect`` gives. It can also tell your program how it is doing.

    If it ends with an error, so does each ``receive``, ``call`` and ``saved`` that the cancellation of its
    block has not reached within 2 s. If the block ends for another reason, a waiting ``receive`` or ``call``
    is cancelled.
    """

    def __init__(self, port: Port, driver: ConnectedAgent) -> None:
        super().__init__(port, 0, driver.clock)
        self.__driver = driver
        self._decode = driver.decode

    def status(self) -> NodeStatus:
        """Return the state of the connection, and the counts of messages since the start, as JSON data.

        - ``connected``: whether the node's messages now reach the broker.
        - ``sent``: the messages that the agent has sent, including lost ones. A broadcast counts once.
        - ``received``: the messages and replies of each neighbour, by its name as text. With
          ``neighbours="any"``, these counts begin anew whenever 1,000 ids have gathered.
        - ``dropped``: the messages that this node has discarded, by reason. Its own are dropped as
          ``disconnected`` or ``send-buffer-full``. Others are, for example, ``unreadable``, ``inbox-full``,
          ``late-reply``, or ``body`` if ``parse`` has refused them.
        - ``clock_difference``: the seconds by which the system's clock is ahead of ``time()``.
        """
        driver, port = self.__driver, self._port
        traffic = port.traffic
        agents = list(traffic.heard_from) if self._has_any_neighbours else port.config.in_neighbours
        senders = {str(self._senders[agent]): agent for agent in agents}
        return {
            "connected": driver.is_connected,
            "sent": traffic.sent,
            "received": {name: traffic.heard_from[agent] for name, agent in senders.items()},
            "dropped": dict(port.dropped),
            "clock_difference": round(driver.clock.measure_difference(), 3) or 0.0,  # and never -0.0
        }

    async def call(self, to: Hashable, body: object) -> Any:
        """Do as ``Node.call``, or raise the error with which the node ends."""
        if self.__driver.ended.done():
            await self.__driver.refuse_wait()
        return await super().call(to, body)

    async def _wait_until_saved(self) -> None:
        await self.__driver.wait_until_saved()

    def _read_common_clock(self) -> Callable[[], float]:
        difference = self.__driver.clock.measure_difference()
        return lambda: self.time() + difference


class NodeWithoutStore(ConnectedNode):
    """A node that has no folder. An agent that relies on its store would forget it at every restart."""

    def _refuse_store(self) -> NoReturn:
        raise UserError(f"agent {self.id} uses node.store; give vicinal.connect a folder, as store='state'")

    store = property(_refuse_store)
