"""A short example protocol in which agents find the oldest agent."""

from dataclasses import dataclass


@dataclass
class Oldest:
    """The age and name of the oldest agent."""

    age: int
    name: str


def oldest(config, resume=None):
    """Flood the largest (age, name). The result is exact after as many rounds as the graph's diameter."""
    from vicinal.node.protocol import Say

    best, k = resume if resume is not None else ((config.private["age"], config.agent), 0)
    while k < config.rules["rounds"]:
        heard = yield Say(best, kind="oldest", accepts=is_pair, snapshot=(best, k))
        best, k = max([best, *heard.messages.values()]), k + 1
    return Oldest(*best)


def is_pair(body, src):
    """Return whether a message body is an (age, name) pair."""
    return type(body) is tuple and len(body) == 2 and type(body[0]) is int and type(body[1]) is str
