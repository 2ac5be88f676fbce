"""A protocol that departs from the rules of ``clarke``. Agents import it, so it has a light module."""

from dataclasses import replace

from vicinal.mechanisms.fair._protocol.agent import sharing


def charge_less(config, resume=None):
    result = yield from sharing(config, resume)
    return replace(result, tax=0.9 * result.tax)
