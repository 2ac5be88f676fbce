"""Every agent learns which agent is the oldest (docs/reference/protocol-functions.md#crashes-and-epochs)."""

from vicinal import Say
from vicinal.mechanisms import shapes

AGE_AND_NAME = shapes.row(shapes.COUNT, shapes.ID)


def oldest(config, resume=None):
    """Flood the largest (age, name), which spreads by one hop in each round."""
    best, done = resume or ((config.private, config.agent), 0)
    while done < config.rules["rounds"]:
        heard = yield Say(best, accepts=AGE_AND_NAME, snapshot=(best, done))
        best = max([best, *heard.broadcasts.values()])
        done += 1
    return best
