"""A protocol of one's own: everybody finds the oldest agent (docs/testing.md)."""

from dataclasses import dataclass

from vicinal.node.protocol import Say


@dataclass
class Oldest:
    age: int
    name: str


def oldest(part, resume=None):
    """Flood the largest (age, name); right after as many rounds as the graph is wide."""
    best, k = resume if resume is not None else ((part.private["age"], part.agent), 0)
    while k < part.rules["rounds"]:
        heard = yield Say(best, kind="oldest", snapshot=(best, k))
        best, k = max([best, *heard.messages.values()]), k + 1
    return Oldest(*best)
