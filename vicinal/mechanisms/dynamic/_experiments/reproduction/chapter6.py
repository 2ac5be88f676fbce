"""Compare Figures 20 to 24 of Sinha's thesis, and its claims about them, with the computed equilibria."""

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

import numpy as np

from vicinal.errors import UserError
from vicinal.interface.reproduction import Claim
from vicinal.mechanisms._reproductions import draw_or_warn, same_if
from vicinal.mechanisms.dynamic._experiments.reproduction import figures
from vicinal.mechanisms.dynamic._experiments.reproduction.solved_games import (
    GAMES,
    GRID_POINTS,
    SolvedGame,
    load_solved_games,
    save_solved_games,
    solve_and_play_game,
)
from vicinal.mechanisms.dynamic._protocol.beliefs import KEEP

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.interface.reproduction import ReproduceOptions

GAMES_FILE = "games.json"
OTHER_EQUILIBRIUM_NOTE = (
    "a different equilibrium from the one in the thesis: an agent of high cost never contributes, "
    "whichever action is tried first"
)
RANGE_NOTE = (
    "the range cannot hold: at the beliefs (1, 1) no agent is expected to contribute, so the high-cost "
    "type has value 0, and at (1, 0) the other agent always contributes, so both types have value 1"
)
POOLING_NOTE = (
    "if both types wait, contributing reveals nothing, so the low-cost type contributes, which then "
    "reveals it. All other rows use the rule intuitive2"
)
KNOWN_TYPE_NOTE = (
    "once one agent is known to have the low cost, both types of the other wait and reveal nothing"
)


class Chapter6:
    """The reproduction of section 6.5 of Sinha's thesis."""

    def play(self, wish: ReproduceOptions) -> None:
        """Solve and play each variant of the public-good game, and save the results. ``quick`` skips the
        slowest variant, which has no equilibrium at some beliefs.
        """
        if wish.over or wish.seeds:
            raise UserError("chapter6 has neither seeds nor a broker; remove --seeds and --over")
        games = []
        for delta, unexpected in GAMES:
            if wish.quick and unexpected == KEEP:
                continue
            games.append(solve_and_play_game(delta, unexpected))
            if not wish.quiet:
                wish.told(f"delta = {delta:g}, {unexpected}: {games[-1].sweeps} sweeps")
        save_solved_games(games, wish.out / GAMES_FILE)

    def report(self, where: Path, warn: Callable[[str], None]) -> tuple[list[Claim], list[Path]]:
        """Compare the saved equilibria with the claims in the thesis, and plot the figures."""
        games = load_solved_games(where / GAMES_FILE)
        games_by_delta = {game.delta: game for game in games if game.unexpected != KEEP}
        claims = [
            *_compare_figures(games_by_delta),
            *_compare_published_numbers(games_by_delta),
            *_compare_existence_claims(games),
        ]
        return claims, draw_or_warn(lambda: figures.plot_contribution_figures(games_by_delta, where), warn)


def free_riding_threshold(game: SolvedGame) -> float:
    """Return the belief up to which a low-cost player free-rides. The belief is the probability that the
    other player's cost is high. At or below this threshold, the low-cost player does not contribute.

    The thesis calls that probability pi_2. The public belief that the waiting player's own cost is high
    (pi_1) is fixed at 0.9.
    """
    row = np.array(game.low)[GRID_POINTS - 2]
    return float(np.flatnonzero(row == 0.0).max(initial=0)) / (GRID_POINTS - 1)


def _compare_figures(games_by_delta: dict[float, SolvedGame]) -> Iterator[Claim]:
    worst = max(game.residual for game in games_by_delta.values())
    ours = f"residual ≤ {worst:.0e}"
    yield Claim("Fig. 20-24", "a solution at every belief", "yes", ours, same_if(worst <= 1e-6))
    one_stage_game = games_by_delta[0.0]
    never_contributes = not np.array(one_stage_game.high).any()
    ours = "never" if never_contributes else "at times"
    yield Claim("Fig. 20", "high cost, delta = 0: contributes", "never", ours, same_if(never_contributes))
    closed = _one_stage_contribution()
    error = float(np.abs(np.array(one_stage_game.low) - closed).max())
    yield Claim(
        "Fig. 20",
        "low cost, delta = 0",
        "closed form",
        f"off by {error:.0e}",
        same_if(error <= 1e-6),
        own_reference=True,
    )
    thresholds = [free_riding_threshold(games_by_delta[delta]) for delta in (0.0, 0.5, 0.95)]
    yield Claim(
        "Fig. 21, 23",
        "pi_1 = 0.9, low cost: waits up to a pi_2",
        "that grows with delta",
        " < ".join(f"{x:g}" for x in thresholds),
        same_if(thresholds[0] < thresholds[1] < thresholds[2]),
    )
    for figure, delta in ((22, 0.5), (24, 0.95)):
        max_probability = float(np.max(games_by_delta[delta].high))
        yield Claim(
            f"Fig. {figure}",
            f"high cost, delta = {delta:g}: contributes",
            "at low pi_1, high pi_2",
            "never" if not max_probability else f"up to {max_probability:.2g}",
            same_if(max_probability > 0.0),
            OTHER_EQUILIBRIUM_NOTE if not max_probability else "",
            known=True,
        )


def _compare_published_numbers(games_by_delta: dict[float, SolvedGame]) -> Iterator[Claim]:
    patient = games_by_delta[0.95]
    for name, values, low, high in (
        ("low", patient.value_low, 0.865, 0.894),
        ("high", patient.value_high, 0.3, 0.395),
    ):
        ours = float(np.min(values)), float(np.max(values))
        yield Claim(
            "5, values",
            f"{name} cost, delta = 0.95: range",
            f"[{low:g}, {high:g}]",
            f"[{ours[0]:.3g}, {ours[1]:.3g}]",
            same_if(abs(ours[0] - low) < 5e-4 and abs(ours[1] - high) < 5e-4),
            RANGE_NOTE,
            known=True,
        )
    for cost, full, alone in ((0.2, 0.9, 0.81), (1.2, 0.4, 0.16)):
        p = np.linspace(0.0, 1.0, 100_001)
        together, apart = (1.0 + 1.0 - cost) / 2.0, float((p * (1.0 - cost) + p * (1.0 - p)).max())
        yield Claim(
            "5, values",
            f"cost {cost:g}: with and without coordination",
            f"{full:g}, {alone:g}",
            f"{together:.3g}, {apart:.3g}",
            same_if(abs(together - full) < 5e-4 and abs(apart - alone) < 5e-4),
        )
    if patient.learned is not None and patient.starts is not None:
        yield Claim(
            "5, learning",
            "delta = 0.95: both types are learnt",
            "from almost all beliefs",
            f"from {patient.starts:.0%} of them",
            same_if(patient.starts >= 0.9),
            KNOWN_TYPE_NOTE,
            known=True,
        )


def _compare_existence_claims(games: list[SolvedGame]) -> Iterator[Claim]:
    for game in games:
        if game.unexpected == KEEP:
            beliefs = ", ".join(f"{belief[0]:g}" for belief in game.at)
            yield Claim(
                "(6.7)",
                f"its update has a solution, delta = {game.delta:g}",
                "at every belief",
                f"residual {game.residual:.2g} at ({beliefs})",
                same_if(game.residual <= 1e-6),
                POOLING_NOTE,
                known=True,
            )


def _one_stage_contribution() -> np.ndarray[tuple[int, ...], np.dtype[np.float64]]:
    """Return a low-cost player's probability of contributing in the one-stage game, at every pair of beliefs
    on the grid. Where there are several equilibria, use the first in the solver's search order.
    """
    grid = np.arange(GRID_POINTS) / (GRID_POINTS - 1)
    own_belief, other_belief = np.meshgrid(grid, grid, indexing="ij")
    mixed = 0.8 / np.where(own_belief < 0.2, 1.0 - own_belief, 1.0)
    waits = (other_belief < 0.2) & (own_belief > other_belief)
    return np.where(waits, 0.0, np.where((own_belief == other_belief) & (own_belief < 0.2), mixed, 1.0))
