"""Ordinary programs: an average with snapshots and messages of varying length, and async agents that add inputs."""

from vicinal.mechanisms import Say


def average(config, resume=None):
    first, x = resume or (0, config.private)
    for k in range(first, config.rules["rounds"]):
        body = {"x": x, "padding": "." * (k % 3)}
        heard = yield Say(body, record={"estimate": x}, snapshot=(k, x))
        x += 0.25 * sum(other["x"] - x for other in heard.messages.values())
    return x


async def add_inputs(node):
    node.broadcast(node.private)
    return node.private + sum([(await node.receive()).body for _ in node.neighbours])
