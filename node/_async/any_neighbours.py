"""A node whose neighbours are whoever is there: its ids, and how a test gets such a node."""

import functools
from collections.abc import Callable, Container, Coroutine
from typing import TYPE_CHECKING, Any

from vicinal.broker import topics
from vicinal.node._async.port import NOBODY

if TYPE_CHECKING:
    from vicinal.node._async.node import Node


class AnyIds:
    """Stands in for a node's tables of neighbours. A topic spells only a plain word, so each id is one.

    Args:
        present: in a test, the ids that exist. A message to another is lost, as it would be in service.
    """

    def __init__(self, present: Container[str] | None = None) -> None:
        self._present = present

    def __getitem__(self, node: object) -> str:
        agent = read_plain_id(node)
        return agent if self._present is None or agent in self._present else NOBODY


def read_plain_id(node: object) -> str:
    """Return an id that can be used among members that nobody has listed, or raise ``ValueError``."""
    word = topics.LEVEL.match(node) if isinstance(node, str) else None
    if word is None:
        raise ValueError(
            f"got the id {node!r:.100}; with neighbours='any', expected a text of up to 64 ASCII letters, "
            "digits, - and _"
        )
    return word[0]


def with_any_neighbours[Result](
    agent: Callable[[Node], Coroutine[Any, Any, Result]],
) -> Callable[[Node], Coroutine[Any, Any, Result]]:
    """Return the agent with the node that ``connect(neighbours="any")`` gives, for a test.

    That node has no ``neighbours`` and no attributes, and all its ids are texts, such as ``"2"`` for the
    graph's node 2. ``live_average`` and ``run_rounds`` find the members as they do in service. Pass all nodes
    as the ``minority`` of ``explore``, so that it also tries members that go for good.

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

    @functools.wraps(agent)
    async def among_anybody(node: Node) -> Result:
        node._forget_neighbours()
        return await agent(node)

    return among_anybody
