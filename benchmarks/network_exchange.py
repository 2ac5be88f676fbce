"""Compare the rounds and traffic of two ways for the users of one link to share their demands and prices:
flooding every value, or summing the values along a tree (convergecast).

    python -m benchmarks.network_exchange [--mechanism unicast|linear] [--whole] [AGENTS ...]

With linear constraints, every tenth agent shares a public good with the next agent. ``--whole`` measures
complete runs on a star in virtual time, to a proved accuracy of 1e-4 with two price moves per step.
"""

from __future__ import annotations

import argparse
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.network._protocol.agent.protocol import run_network_agent
from vicinal.node.protocol import lockstep
from vicinal.runner import run
from vicinal.topologies import load_scenario

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.node.protocol import Say

STEPS = 5
# Draw the agents' utility weights from a narrow range for runs to convergence. Every agent's optimal
# allocation then exceeds its minimum demand, which the linear mechanism requires.
VALUATIONS = "[environment.valuations]\nw = { uniform = [3.0, 5.0] }\n"


def scenario(
    mechanism: str,
    agents: int,
    pattern: str,
    exchange: str,
    moves: int = 1,
    stopping: str = f"max_rounds = {STEPS}",
    valuations: str = "",
) -> str:
    """Return the scenario as TOML text."""
    names = [f"a{k:04d}" for k in range(agents)]
    ids = ", ".join(f'"{name}"' for name in names)
    pairs = [names[k : k + 2] for k in range(0, agents - 1, 10)] if mechanism == "linear" else []
    groups = "".join(f'g{k} = ["{one}", "{two}"]\n' for k, (one, two) in enumerate(pairs))
    return (
        f'[topology]\nlinks = "{pattern}"\n[environment]\nkind = "network"\n[environment.links.one]\n'
        f"capacity = {agents / 3}\nagents = [{ids}]\n[environment.groups]\n{groups}"
        f"{valuations}"
        f'[mechanism]\nname = "{mechanism}"\nmoves = {moves}\n'
        f'exchange = "{exchange}"\n[stopping]\n{stopping}\n'
    )


def measure(
    mechanism: str, agents: int, pattern: str, exchange: str
) -> tuple[int, int, int, dict[str, float]]:
    """Run ``STEPS`` iterations on one link, and measure the cost of sharing demands and prices.

    Return the rounds per exchange, the numbers of messages and of floats sent in the exchanges, and the
    allocations.
    """
    words = numbers = 0

    def observe(round_: int, says: Mapping[str, Say]) -> None:
        nonlocal words, numbers
        for say in says.values():
            if say.kind == "tables":
                words += len(say.to)
                numbers += sum(_numbers(told) for told in say.to.values())

    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "link.toml"
        path.write_text(scenario(mechanism, agents, pattern, exchange))
        parts = load_scenario(path).parts("exchange")
    hears = {i: part.hears for i, part in parts.items()}
    ended = lockstep.run({i: run_network_agent(part) for i, part in parts.items()}, hears, observe)
    depth = next(iter(ended.results.values())).depth
    return depth, words, numbers, {i: result.allocation for i, result in ended.results.items()}


def whole(mechanism: str, agents: int, exchange: str) -> tuple[int, int, int]:
    """Return the rounds, messages and bytes of a complete run."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "link.toml"
        path.write_text(scenario(mechanism, agents, "hub", exchange, 2, "tolerance = 1e-4", VALUATIONS))
        result = run(path, virtual=True, plot=False, out=Path(folder) / "run")
    assert result.passed, result.verdict
    return result.rounds, result.messages, result.bytes


def _numbers(told: Any) -> int:
    return sum(map(_numbers, told)) if isinstance(told, tuple) else int(isinstance(told, float))


def main() -> None:
    """Print a table of the rounds and traffic of flooding and of convergecast, for each number of agents."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("agents", nargs="*", type=int, default=[5, 20, 100])
    parser.add_argument("--mechanism", choices=("unicast", "linear"), default="unicast")
    parser.add_argument("--whole", action="store_true", help="whole runs")
    chosen = parser.parse_args()
    if chosen.whole:
        print(
            "| agents | exchange | rounds | messages | bytes | bytes per message |\n|---|---|---|---|---|---|"
        )
        for agents in chosen.agents:
            for way in ("flood", "convergecast"):
                rounds, messages, size = whole(chosen.mechanism, agents, way)
                print(f"| {agents} | {way} | {rounds} | {messages:,} | {size:,} | {size / messages:.0f} |")
        return
    print("| agents | graph | exchange | rounds | messages/step | numbers/step |\n|---|---|---|---|---|---|")
    for agents in chosen.agents:
        for pattern in ("hub", "ring", "complete"):
            found = {
                way: measure(chosen.mechanism, agents, pattern, way) for way in ("flood", "convergecast")
            }
            assert found["flood"][3] == found["convergecast"][3], "the two ways differ"
            for way, (depth, words, numbers, _) in found.items():
                print(
                    f"| {agents} | {pattern} | {way} | {depth} | {words // STEPS:,} | {numbers // STEPS:,} |"
                )


if __name__ == "__main__":
    main()
