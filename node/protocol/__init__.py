"""The interface of agent protocols, functions that combine protocols, and a simulation that runs them round
by round without a network.

Import the common names from here: ``from vicinal.node.protocol import AgentId, Heard, Say, together``.
"""

from vicinal.node.protocol.agent_config import AgentConfig, AgentId
from vicinal.node.protocol.protocol import Accepts, Factory, Heard, Protocol, Say, together
from vicinal.node.protocol.routes import Routes

__all__ = ["Accepts", "AgentConfig", "AgentId", "Factory", "Heard", "Protocol", "Routes", "Say", "together"]
