"""Decide by a game's size whether it can be solved on a grid of beliefs, or else at every history."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.mechanisms.dynamic._protocol.beliefs import KEEP
from vicinal.mechanisms.dynamic._protocol.histories.path_following import MAX_HISTORIES
from vicinal.mechanisms.dynamic._protocol.policy import MAX_TABLE_BYTES

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.policy import SolverSettings

# The maximum number of supports in a game. A support says which actions each type plays. The solver on the
# grid enumerates all supports, so this limit bounds its memory and time.
MAX_SUPPORT_PATTERNS = 100_000
# The maximum size of a game, measured as the number of pure strategy profiles times the number of beliefs on
# the grid. Within this limit, solving one stage takes seconds.
MAX_PURE_CANDIDATES = 1_000_000
# The limits without a grid, on the operations in one Newton step and on the action profiles, which are summed
# one by one. At either, a step along the path takes up to about a second. Two players with 12 types and 12
# actions just fit.
MAX_STEP_OPERATIONS = 40_000_000
MAX_ACTION_PROFILES = 2_500


@dataclass(frozen=True, slots=True)
class GameSize:
    """Each player's number of types and of actions, and the solver's settings."""

    types: Sequence[int]
    actions: Sequence[int]
    settings: SolverSettings

    @property
    def support_patterns(self) -> int:
        return math.prod(int((2**a - 1) ** k) for k, a in zip(self.types, self.actions, strict=True))

    @property
    def grid_points(self) -> int:
        return math.prod(math.comb(self.settings.grid + k - 1, k - 1) for k in self.types)

    @property
    def _probabilities(self) -> int:
        return sum(k * a for k, a in zip(self.types, self.actions, strict=True))

    @property
    def _operations_per_history(self) -> int:
        """In a Newton step, each derivative passes through all rewards and through the elimination."""
        derivatives = self._probabilities + sum(self.types)
        rewards = len(self.types) * math.prod(self.types) * math.prod(self.actions)
        return derivatives * (rewards + self._probabilities**2)

    def estimate_step_work(self, histories: int) -> float:
        """Return the cost of one step of the search over histories, in the units of ``WorkBudget``."""
        profiles = self.settings.stages * math.prod(self.actions) / MAX_ACTION_PROFILES
        return 1e6 * (profiles + histories * self._operations_per_history / MAX_STEP_OPERATIONS)

    @property
    def fits_grid(self) -> bool:
        """Whether there is a grid, and all support patterns can be tried at all its beliefs."""
        pure_profiles: int = math.prod(a**k for k, a in zip(self.types, self.actions, strict=True))
        return (
            self.settings.grid > 0
            and self.support_patterns <= MAX_SUPPORT_PATTERNS
            and self.grid_points * pure_profiles <= MAX_PURE_CANDIDATES
            and self.grid_points * 8 * (sum(self.types) + self._probabilities) <= MAX_TABLE_BYTES
        )

    def why_grid_is_needed(self) -> str | None:
        """Return why the game cannot be solved at every history instead, or None if it can."""
        settings = self.settings
        if settings.endless:
            return "it is endless"
        profiles = math.prod(self.actions)
        if profiles > MAX_ACTION_PROFILES:
            return f"it has more than {MAX_ACTION_PROFILES:,} action profiles"
        histories = sum(profiles**stage for stage in range(settings.stages))
        if histories > MAX_HISTORIES:
            return f"its {settings.stages} stages have more than {MAX_HISTORIES} histories"
        if histories * self._operations_per_history > MAX_STEP_OPERATIONS:
            return f"a step would take more than {MAX_STEP_OPERATIONS:,} operations"
        if not settings.refine:
            return "mechanism.refine is 0"
        if settings.unexpected == KEEP and settings.stages > 1:  # no action follows the last stage's beliefs
            return 'mechanism.unexpected is "keep"'
        return None
