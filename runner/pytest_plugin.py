"""A pytest plugin for tests of protocols, there as soon as the package is installed.

Fixtures:
    virtual_network: makes a ``vicinal.runner.testing.Network``: seeded, with faults, in virtual time.
    embedded_broker: an async context manager around a real broker on a free port.
    process_network: runs a protocol with one process per agent over a real broker.

Everything is imported on first use: a project that has the package installed for other reasons pays nothing.
"""

from __future__ import annotations

import warnings
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from vicinal.broker.access import Grant
    from vicinal.broker.embedded import EmbeddedBroker, Server
    from vicinal.runner.testing import Network


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Where no file configures pytest, keep pytest-asyncio from opening every run with a page about an option
    for fixtures that are coroutines. Its filters are restored after this phase."""
    if config.inipath is None:
        warnings.filterwarnings("ignore", 'The configuration option "asyncio_default_fixture_loop_scope"')


@pytest.fixture
def virtual_network() -> Callable[..., Network]:
    """``virtual_network(edges, protocol, seed=0, faults=None, *, directed, contract, private, synchrony,
    tick, on_down, grace, ...)``.

    Returns a ``vicinal.runner.testing.Network``, which takes what else is given; nothing of it outlives the
    test.
    """

    def make(
        edges: Any,
        protocol: Any,
        seed: int = 0,
        faults: Any = None,
        *,
        directed: bool = False,
        contract: Mapping[str, Any] | None = None,
        private: Mapping[Any, Any] | None = None,
        synchrony: str = "rounds",
        tick: float | None = None,
        on_down: str = "wait",
        grace: float | None = None,
        rules: Mapping[str, Any] | None = None,
        **how: Any,
    ) -> Network:
        from vicinal.runner.testing import Network, _read_graph, parts_of

        graph, ids = _read_graph(edges, directed)
        times = {"tick": tick, "grace": grace}
        parts = parts_of(
            graph,
            rules=rules,
            contract=contract,
            private=private,
            synchrony=synchrony,
            on_down=on_down,
            **{key: value for key, value in times.items() if value is not None},
        )
        return Network(parts, protocol, seed, faults, ids=ids, **how)

    return make


@pytest.fixture
def embedded_broker() -> Callable[..., EmbeddedBroker]:
    """``async with embedded_broker(grants, server="nats") as broker:`` with ``broker.address``."""

    def make(grants: Sequence[Grant], server: Server = "nats") -> EmbeddedBroker:
        from vicinal.broker.embedded import EmbeddedBroker

        return EmbeddedBroker(grants, server)

    return make


@pytest.fixture
def process_network() -> Callable[..., Awaitable[dict[Any, dict[str, Any]]]]:
    """``await process_network(edges, "module:function", contract=..., private=..., hosts=None,
    synchrony="rounds", tick=...)``.

    Returns agent -> its account, its protocol's result under ``"result"``. All processes have ended then.
    """

    async def play(
        edges: Any,
        protocol: str | Callable[..., Any],
        *,
        directed: bool = False,
        contract: Mapping[str, Any] | None = None,
        private: Mapping[Any, Any] | None = None,
        hosts: int | None = None,
        overrides: Sequence[str] = (),
        **how: Any,
    ) -> dict[Any, dict[str, Any]]:
        from vicinal.runner.testing import _read_graph, parts_of, run_in_processes

        graph, ids = _read_graph(edges, directed)
        parts = parts_of(graph, contract=contract, private=private, **how)
        reports = await run_in_processes(parts, protocol, hosts=hosts, overrides=overrides)
        return {node: reports[i] for node, i in ids.items() if i in reports}

    return play
