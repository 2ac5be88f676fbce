"""A fixture that keeps the cases of pinned seeds stable."""

import pytest

from vicinal.runner.commands.simulate import instances

DRAWN = {"consensus", "linear", "multicast", "private-goods", "public-goods", "summary", "unicast"}


@pytest.fixture
def steady_draws(monkeypatch):
    """Restrict sampling to a fixed set of mechanisms, so that new ones do not change a seed's case."""
    every = instances.known

    def known(*, free=False):
        return {name: one for name, one in every(free=free).items() if name in DRAWN}

    monkeypatch.setattr(instances, "known", known)
