"""Compare the equilibria that ``vicinal.find_equilibria`` finds with closed forms.

``python -m benchmarks.equilibria [TEXT]`` prints the table in benchmarks/mechanisms.md, or only its rows that
contain TEXT. It exits with 1 if a report is more than 1 % off.
"""

import sys
import time
from typing import Any

import networkx as nx

import vicinal
from benchmarks import equilibrium_games as games

MAX_ERROR = 0.01


def approach_three_quarters(rivals: int) -> list[float]:
    """Return the values with which one agent gets half of the unit in Kelly's auction, and equal rivals share
    the rest. The welfare ratio is 1/2 + n / (4n - 2) for n rivals.
    """
    return [1.0, *[rivals / (2 * rivals - 1)] * rivals]


def list_cases() -> list[tuple[str, Any, list[float], list[float]]]:
    """Return the name, the mechanism, the true values and the equilibrium reports of each game."""
    kelly = {
        "five agents": [10.0, 9.0, 8.0, 7.5, 7.0],
        "five agents, of which two stay out": [10.0, 8.0, 6.0, 4.0, 2.0],
        "values 10 and 1": [10.0, 1.0],
        **{f"{n} equal rivals": approach_three_quarters(n) for n in (2, 4, 8)},
    }
    demands = [8.0, 9.0, 10.0]
    return [
        *(
            (f"Kelly, {name}", games.Kelly, values, games.solve_kelly(values))
            for name, values in kelly.items()
        ),
        (
            "Tullock contest",
            games.Tullock,
            [10.0, 4.0],
            games.solve_tullock([10.0, 4.0], games.Tullock.power),
        ),
        ("average cost sharing", games.AverageCost, demands, games.solve_average_cost(demands)),
        ("serial cost sharing", games.SerialCost, demands, games.solve_serial_cost(demands)),
    ]


def main(text: str = "") -> int:
    """Print the table."""
    print("| game | largest error | welfare ratio | iterations | runs | CPU seconds |")
    print("|---|--:|--:|--:|--:|--:|")
    worst = 0.0
    for name, mechanism, values, expected in list_cases():
        if text not in name:
            continue
        began = time.process_time()
        found = vicinal.find_equilibria(
            nx.complete_graph(len(values)), mechanism, private=dict(enumerate(values))
        )
        seconds = time.process_time() - began
        (equilibrium,) = found
        # A report that should be 0 is compared with the largest one.
        pairs = zip(equilibrium.reports.values(), expected, strict=True)
        error = max(abs(report - due) / (due or max(expected)) for report, due in pairs)
        worst = max(worst, error)
        play = found.plays[0]
        effort = f"{len(play.gains)} | {play.runs:,} | {seconds:.1f}"
        print(f"| {name} | {100 * error:.2f} % | {equilibrium.welfare_ratio:.4f} | {effort} |", flush=True)
    return int(worst > MAX_ERROR)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
