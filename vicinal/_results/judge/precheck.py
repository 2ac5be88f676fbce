"""Check before a run that the mechanism can solve the scenario.

The runner knows the whole scenario, so it can predict the parameters that the agents will agree on and refuse
early a run that they would refuse.
"""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from vicinal._base.notice import Notice
from vicinal._base.spelling import choose_spelling
from vicinal.errors import UserError

if TYPE_CHECKING:
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario


def require_solvable(loaded: LoadedScenario, warn: Callable[[str], None]) -> Mapping[str, object]:
    """Refuse a scenario that the mechanism cannot run. Also refuse one in which convergence is not
    guaranteed, unless the user has set ``mechanism.unguaranteed``.

    Args:
        loaded: the scenario.
        warn: called with each notice about a run that goes ahead.
    Returns:
        The values from the pre-run check that belong in the result.
    Raises:
        UserError: if the run is refused.
    """
    precheck = loaded.family.precheck_game(loaded.game())
    if precheck is None:
        return {}
    if precheck.refuse is not None:
        raise UserError(f"{loaded.path}: {precheck.refuse}")
    if precheck.doubt is not None:
        if not getattr(loaded.spec.mechanism, "unguaranteed", False):
            remedy = choose_spelling(
                command="--unguaranteed", python='overrides={"mechanism.unguaranteed": True}'
            )
            raise UserError(f"{loaded.path}: mechanism: {precheck.doubt}; pass {remedy} to run it anyway")
        warn(Notice("mechanism-caveat", precheck.doubt))
    if precheck.remark is not None:
        warn(Notice("mechanism-caveat", precheck.remark))
    return precheck.kept
