"""Fixtures that run the agents' driver on hand-made configurations, without a scenario."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import pytest

from tests.harness.network import Network, parts_of, to_directed_graph
from tests.harness.processes import ProcessNetwork, run_in_processes


@pytest.fixture
def virtual_network() -> Callable[..., Network]:
    """Return a factory for simulated networks in which agents run a protocol. Call it as
    ``virtual_network(edges, protocol, seed=0, faults=None, ...)``.

    The factory creates a ``Network``, which needs no cleanup. It takes the keyword
    arguments of that class and of ``parts_of``.

    Arrays other than float64 need ``typed_arrays=True``. ``config.seed`` is 0.
    """

    def make(
        edges: Any,
        protocol: Any,
        seed: int = 0,
        faults: Any = None,
        *,
        directed: bool = False,
        private: Mapping[Any, Any] | None = None,
        synchrony: str = "rounds",
        tick: float | None = None,
        on_down: str = "wait",
        grace: float | None = None,
        rules: Mapping[str, Any] | None = None,
        on_state_loss: str = "restart",
        typed_arrays: bool = False,
        **options: Any,
    ) -> Network:

        settings: dict[str, Any] = {"rules": rules, "private": private}
        settings |= {"synchrony": synchrony, "on_down": on_down, "on_state_loss": on_state_loss}
        settings |= {key: value for key, value in (("tick", tick), ("grace", grace)) if value is not None}
        graph, ids = to_directed_graph(edges, directed)
        configs = parts_of(graph, typed_arrays=typed_arrays, **settings)
        return Network(configs, protocol, seed, faults, ids=ids, **options)

    return make


@pytest.fixture
def process_network() -> Callable[..., Awaitable[dict[Any, dict[str, Any]]]]:
    """Return a coroutine function that runs a protocol in real processes over an MQTT broker. Call it as
    ``await process_network(edges, protocol, rules=..., private=..., ...)``.

    It takes the keyword arguments of ``parts_of`` and ``run_in_processes``.
    After all processes have exited, it returns node -> final report, with the protocol's return value under
    ``"result"``.

    Crashes need ``recovery.restart``.
    """

    async def play(
        edges: Any,
        protocol: str | Callable[..., Any],
        *,
        directed: bool = False,
        private: Mapping[Any, Any] | None = None,
        faults: Any = None,
        during: Callable[[ProcessNetwork], Awaitable[None]] | None = None,
        **options: Any,
    ) -> dict[Any, dict[str, Any]]:

        graph, ids = to_directed_graph(edges, directed)
        configs = parts_of(graph, private=private, **options)
        reports = await run_in_processes(
            configs,
            protocol,
            faults=faults,
            during=during,
            ids=ids,
            private=private,
        )
        return {node: reports[i] for node, i in ids.items() if i in reports}

    return play
