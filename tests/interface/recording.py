"""The agents of the tests of estimates, recorded names and early returns."""

import asyncio
import math
import weakref

import numpy as np

from vicinal.mechanisms import Say, shapes, until_all_return

NAMES = ("test/accuracy", "Δ <b>$^$</b> [/x]", "=1+1", "x.²", "n" * 64)


def hops(config):
    """Bellman-Ford from each of the agents in ``rules["sources"]``."""
    distances = np.array([0 if config.agent == i else math.inf for i in config.rules["sources"]])
    for _ in range(config.rules["rounds"]):
        known = [float(x) if x < math.inf else None for x in distances]
        heard = yield Say(tuple(known), record={"estimate": distances})
        for theirs in heard.messages.values():
            distances = np.fmin(distances, np.array(theirs, float) + 1)
    return distances


def halve_sparsely(config):
    for k in range(45):
        yield Say(None, record={"estimate": 0.5**k if k % 10 == 0 and config.agent != 1 else None})
    return 0.0


def record_names(config):
    invalid = {"two\nlines": 1, "": 1, "n" * 65: 1, 7: 1, "\ud800": 1}
    arrays = {f"layer{k}": np.zeros(1000) for k in range(9)} | {"v" * 64: [1, 2]}
    for k in range(3):
        yield Say(None, record=arrays | invalid | dict.fromkeys([*NAMES, np.str_("from numpy")], k))


def halve(config, resume=None):
    first = resume or 0
    x = np.array(config.private, np.float32) * 0.5**first
    for k in range(first, 12):
        yield Say(None, record={"estimate": x, "loss": k}, snapshot=k)
        x *= 0.5
    return x


async def halve_async(node):
    for k in range(13):
        node.record(estimate=np.array(node.private, np.float32) * 0.5**k, **{"test/accuracy": k})
        await asyncio.sleep(node.rules["pause"])


def _count_neighbours(config):
    counts = []
    kind = str(config.agent) if config.rules.get("misaligned") else "busy"
    for _ in range(config.private):
        heard = yield Say(config.rules.get("body", 1.0), kind=kind, accepts=shapes.REAL)
        counts.append(sum(body is not None for body in heard.messages.values()))
    return counts


def count_running_neighbours(config):
    return (yield from until_all_return(_count_neighbours(config), diameter=config.rules["diameter"]))


def draw_with_torch(config):
    import torch

    generator = torch.Generator() if config.rules["own"] else None
    yield Say(torch.rand((), generator=generator).item())


def yield_without_gradients(config):
    import torch

    modes = [torch.is_grad_enabled()]
    with torch.no_grad():
        yield Say(None)
        modes.append(torch.is_grad_enabled())
    yield Say(None)
    return [*modes, torch.is_grad_enabled()]


def train_with_dropout(config):
    import torch

    losses = []
    for k in range(3):
        with torch.random.fork_rng():
            torch.manual_seed(config.private + k)
            loss = torch.nn.functional.dropout(torch.arange(50.0, requires_grad=True)).sum()
        losses.append(loss.item())
        yield Say(None, record={"loss": loss})
    return losses


def count_uncollected_arrays(config):
    """Leave an array in a reference cycle in each of 200 rounds, as a solver's objects may."""
    references = []
    for _ in range(200):
        cycle = [np.zeros(1)]
        cycle += [[cycle] for _ in range(100)]
        references.append(weakref.ref(cycle[0]))
        yield Say(None)
    return sum(reference() is not None for reference in references)
