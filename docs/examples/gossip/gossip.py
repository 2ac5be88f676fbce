"""An example protocol in which every agent learns which agent is the oldest (docs/guides/protocol.md)."""

from dataclasses import dataclass

from vicinal.mechanisms import Say, shapes

AGE_AND_NAME = shapes.row(shapes.COUNT, shapes.ID)


@dataclass
class Oldest:
    age: int
    name: str


def oldest(config, resume=None):
    """Flood the largest (age, name). The result is exact after as many rounds as the graph's diameter."""
    best, k = resume if resume is not None else ((config.private["age"], config.agent), 0)
    while k < config.rules["rounds"]:
        heard = yield Say(best, kind="oldest", accepts=AGE_AND_NAME, snapshot=(best, k))
        best, k = max([best, *heard.broadcasts.values()]), k + 1
    return Oldest(*best)
