"""The ids of members that nobody has listed."""

from collections.abc import Container

from vicinal.broker import topics
from vicinal.node._async.port import NOBODY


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
