"""A fixture that keeps each test seed's simulation case unchanged when new mechanisms are added."""

import pytest

from vicinal._studies.simulate import instances

DRAWN = {"consensus", "linear", "multicast", "private-goods", "public-goods", "summary", "unicast"}


@pytest.fixture
def steady_draws(monkeypatch):
    """Let the simulator draw only from a fixed set of mechanisms, so that adding a mechanism does not change
    the case that a seed generates.
    """
    every = instances.workloads_by_mechanism

    def known(*, free=False):
        return {name: one for name, one in every(free=free).items() if name in DRAWN}

    monkeypatch.setattr(instances, "workloads_by_mechanism", known)
