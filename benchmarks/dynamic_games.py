"""Compare two settings of the dynamic game solver on random games.

Games for which the solver misses its tolerance with ``unexpected = "keep"`` are retried with ``unexpected =
"solved"``.
"""

import sys

from tests.mechanisms.dynamic.games import sample_game, terms
from vicinal.mechanisms.dynamic._protocol.solver import DynamicGameSolver


def main() -> None:
    """Solve the games whose numbers are on the command line, or all 20. The players' types are constant in
    games 0-9, and change over time in games 10-19.
    """
    for number in map(int, sys.argv[1:]) if sys.argv[1:] else range(20):
        game = sample_game(number % 10, moving=number >= 10)
        for rule in ("keep", "solved"):
            settings = terms(unexpected=rule, relative=True)
            residual = (
                DynamicGameSolver(game, settings).solve_policy().measure_equilibrium_error().residual
                / game.largest_reward
            )
            print(f"game {number}, {rule}: residual {residual:.1e}", flush=True)
            if residual <= settings.tolerance:
                break


if __name__ == "__main__":
    main()
