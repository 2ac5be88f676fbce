"""Give a test a node whose neighbours are whoever is there."""

import functools
from typing import TYPE_CHECKING

from vicinal.node._async.agent_function import (
    Agent,
    AgentFunction,
    find_agent_class,
    require_agent,
    to_coroutine_function,
)

if TYPE_CHECKING:
    from vicinal.node._async.node import Node


def with_any_neighbours(agent: Agent) -> AgentFunction:
    """Return the agent with the node that ``connect(neighbours="any")`` gives, for a test.

    That node has no ``neighbours`` and no attributes, and all its ids are texts, such as ``"2"`` for the
    graph's node 2. ``live_average`` and ``run_rounds`` find the members as they do in service. Pass all nodes
    as the ``minority`` of ``explore``, so that it also tries members that go for good.

    Args:
        agent: an async function or a class, as for ``explore``.

    Raises:
        ValueError: at the agent's start, if the graph is not complete.

    Examples:
        >>> import vicinal
        >>> from vicinal.agents import with_any_neighbours
        >>> async def greet(node):
        ...     node.broadcast("hello")
        ...     return (await node.receive()).sender
        >>> vicinal.Simulation([("a", "b")], with_any_neighbours(greet)).run().results
        {'a': 'b', 'b': 'a'}
    """
    require_agent(agent)

    @functools.wraps(agent, updated=())
    async def among_anybody(node: Node) -> object:
        node._forget_neighbours()
        return await to_coroutine_function(agent)(node)

    if find_agent_class(agent) is not None:
        delattr(among_anybody, "__wrapped__")  # or else it would seem to take the arguments of the class
    return among_anybody
