"""Logistic regression on private data by gradient tracking (docs/mechanisms/consensus.md)."""

import numpy as np

from vicinal.mechanisms import Say, shapes


def track(config):
    """Minimise the sum of all agents' losses. Only models and gradient estimates are sent."""
    signed = config.private["features"] * config.private["labels"][:, None]

    def gradient(x):
        return config.rules["ridge"] * x - 0.5 * (1.0 - np.tanh(0.5 * (signed @ x))) @ signed

    def accepts(body, sender):
        return isinstance(body, np.ndarray) and body.shape == (2, signed.shape[1])

    degree = len(config.neighbours)
    heard = yield Say(degree, kind="degree", accepts=shapes.COUNT)
    weights = {j: 1.0 / (1 + max(degree, theirs)) for j, theirs in heard.broadcasts.items()}
    x = np.zeros(signed.shape[1])
    tracker = local = gradient(x)  # the tracker estimates the mean of all gradients
    for _ in range(config.rules["rounds"]):
        own = np.array((x, tracker))
        heard = yield Say(own, kind="track", accepts=accepts, record={"gradient": float(abs(tracker).max())})
        mixed = own + sum(weights[j] * (theirs - own) for j, theirs in heard.broadcasts.items())
        x = mixed[0] - config.rules["step"] * tracker
        previous, local = local, gradient(x)
        tracker = mixed[1] + local - previous
    return x
