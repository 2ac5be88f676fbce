"""What a mechanism declares in order to support ``privacy.sums = "masked"``."""

from collections.abc import Collection, Mapping
from contextvars import ContextVar
from typing import TYPE_CHECKING

from vicinal.interface.errors import Invalid, invalid
from vicinal.node._privacy.keyring import MAX_MASKED_MAGNITUDE, MAX_MASKED_NUMBERS, MIN_MASKED_MAGNITUDE

if TYPE_CHECKING:
    from vicinal.interface.game import PrivateInput
    from vicinal.topologies.model import Scenario

BECAUSE_MASKED = 'because privacy.sums = "masked"'
# While an environment expands its section, whether the scenario asks for masked sums. The hook
# ``expand_section`` is public, and sees no other section.
ARE_SUMS_MASKED: ContextVar[bool] = ContextVar("are_sums_masked", default=False)


class MaskingSupport:
    """The conditions under which a mechanism's protocol sends nothing private except in masked sums."""

    def check_settings(self, scenario: Scenario) -> None:
        """Raise ``Invalid`` for settings that masked sums do not cover."""

    def check_inputs(self, scenario: Scenario, private: Mapping[str, PrivateInput]) -> None:
        """Raise ``Invalid`` for private inputs that masked sums do not cover."""

    def describe_exposure(self, scenario: Scenario, agents: Collection[str]) -> list[str]:
        """Return a notice for each total that covers too few agents to hide their terms."""
        return []


def is_masked(spec: Scenario) -> bool:
    """Return whether a scenario asks for masked sums."""
    return spec.privacy is not None and spec.privacy.sums == "masked"


def masking_conflict(key: str, got: str, expected: str, reason: str = "") -> Invalid:
    """Return the error for a setting that masked sums rule out."""
    return invalid(key, got, f"{expected}, {BECAUSE_MASKED}" + (f": {reason}" if reason else ""))


def require_maskable_magnitude(key: str, label: str, number: float) -> None:
    """Raise ``Invalid`` unless a number is 0 or in the range that masked sums represent exactly."""
    if number and not MIN_MASKED_MAGNITUDE <= abs(number) <= MAX_MASKED_MAGNITUDE:
        expected = f"0 or a magnitude from {MIN_MASKED_MAGNITUDE:g} to {MAX_MASKED_MAGNITUDE:g}"
        raise masking_conflict(key, f"{label} {number:g}", expected, "use other units")


def require_maskable_length(key: str, got: str, numbers: int) -> None:
    """Raise ``Invalid`` if a masked sum of this many numbers does not fit into a message."""
    if numbers > MAX_MASKED_NUMBERS:
        expected = f"sums of at most {MAX_MASKED_NUMBERS:,} numbers instead of {numbers:,}"
        raise masking_conflict(key, got, expected, "more do not fit into a message")
