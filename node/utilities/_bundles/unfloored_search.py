"""The search for the levels of a public good that has no floor.

Newton's method measures its steps from a bound, so it gets working floors. They begin at 0, and each is
lowered for as long as a level ends on it. As the utilities are concave, a best level above them is the best
of all. The floors depend only on sums, so all agents have the same.
"""

from collections.abc import Generator
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.utilities._bundles.newton import LevelSearch

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Matrix

# The distances by which a floor may be lowered. They span the same range as the first levels of a search.
_DEPTHS = 2.0 ** np.arange(-32, 45)
# A loss is clear if it is this fraction of all agents' gains and losses, and the next one of their
# utilities. Both are arbitrary.
_CLEAR_AMONG_CHANGES = 0.01
_CLEAR_AMONG_VALUES = 1e-4
_LARGEST = 1e200  # messages hold only finite numbers


class UnflooredLevelSearch(LevelSearch):
    """A ``LevelSearch`` whose floors give way. Unless it stalls, it ends above them."""

    def run(self) -> Generator[Matrix, Matrix]:
        for _ in _DEPTHS:
            yield from super().run()
            if self.stalled or (self.x > self._low).all():
                return
            floors = self._low.copy()
            for feature in np.flatnonzero(self.x <= self._low).tolist():
                floors[feature] -= yield from self._find_depth(feature)
            if self.stalled:
                return
            self._begin(floors)
        self.stalled = "the sum of the utilities keeps rising as the levels fall"

    def _find_depth(self, feature: int) -> Generator[Matrix, Matrix, float]:
        """Return by how much to lower a feature's floor: until the sum clearly falls or a utility ends."""
        points = np.tile(self.x, (_DEPTHS.size, 1))
        points[:, feature] -= _DEPTHS
        (value,) = self._values(self.x[None])
        rises = self._values(points) - value
        is_undefined = np.isnan(rises)
        rises = np.clip(np.nan_to_num(rises), -_LARGEST, _LARGEST)
        margins = _CLEAR_AMONG_CHANGES * np.abs(rises) + _CLEAR_AMONG_VALUES * abs(value)
        least, most, undefined = yield np.array([rises - margins, rises + margins, is_undefined])

        depths = _DEPTHS[np.cumsum(undefined) == 0.0]
        if not depths.size:
            level = self.x[feature]
            self.stalled = f"feature {feature} falls to {level:.6g}, below which a utility is undefined"
            return 0.0
        # A floor at least doubles, because the other features may follow this one a long way down.
        shortest = -self._low[feature]
        if not shortest and least.max() <= 0.0:  # a best level of 0 tells nothing of a typical one
            shortest = 1.0
        is_enough = (most[: depths.size] < 0.0) & (depths >= shortest)
        if is_enough.any():
            return float(depths[is_enough][0])
        if depths.size == _DEPTHS.size:
            self.stalled = f"the sum of the utilities keeps rising as feature {feature} falls"
        return float(depths[-1])
