"""Refuse the ways of running a scenario that would defeat its masked sums."""

from typing import TYPE_CHECKING

from vicinal.errors import UserError
from vicinal.interface._declarations.masking import BECAUSE_MASKED, is_masked

if TYPE_CHECKING:
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario


def refuse_masked_sums(loaded: LoadedScenario, feature: str, reason: str) -> None:
    """Raise ``UserError`` if the scenario masks its sums. ``feature`` names the command or option."""
    if is_masked(loaded.spec):
        raise UserError(f"{loaded.path}: {feature} cannot be used, {BECAUSE_MASKED}: {reason}")
