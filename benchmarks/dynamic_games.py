"""List the random dynamic games that ``unexpected = "keep"`` refuses, and retry them with ``"solved"``."""

import sys

from tests.mechanisms.dynamic_games import drawn_game, terms
from vicinal.mechanisms.dynamic.solver import Solver


def main() -> None:
    """Solve the games numbered in the arguments, or all: 0-9 have constant types and 10-19 changing ones."""
    for number in map(int, sys.argv[1:]) if sys.argv[1:] else range(20):
        game = drawn_game(number % 10, moving=number >= 10)
        for rule in ("keep", "solved"):
            settings = terms(unexpected=rule, relative=True)
            residual = Solver(game, settings).book().verify().residual / game.scale
            print(f"game {number}, {rule}: residual {residual:.1e}", flush=True)
            if residual <= settings.tolerance:
                break


if __name__ == "__main__":
    main()
