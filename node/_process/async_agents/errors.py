"""The error that ends the process of an async agent."""

from vicinal.node.protocol.errors import AgentError

# A message that an agent has received: the time in seconds, the receiver, the sender, and the body as text.
Delivery = tuple[float, str, str, str]


class AsyncAgentError(AgentError):
    """An async agent cannot go on. ``deliveries`` holds the last messages that it received."""

    def __init__(self, text: str, deliveries: list[Delivery]) -> None:
        super().__init__(text)
        self.deliveries = deliveries
