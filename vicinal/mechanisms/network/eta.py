"""Find a tax weight eta with which the unicast mechanism provably has an equilibrium."""

from typing import TYPE_CHECKING, cast

from vicinal.mechanisms.network._evaluation.game_contracts import build_game_contracts
from vicinal.mechanisms.network._evaluation.optimum import solve_optimum
from vicinal.mechanisms.network._evaluation.outcome_measures import safe_eta_limit
from vicinal.topologies import load_scenario

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.mechanisms.network._protocol.contracts.unicast import UnicastContract

__all__ = ["safe_eta"]


def safe_eta(scenario: str | Path) -> float:
    """Return a value of ``mechanism.eta`` up to which the optimum is provably an equilibrium.

    The limit is conservative, and infinite if no link has a positive price. It assumes that at least two
    agents get a positive amount of every link.

    Args:
        scenario: the path of a scenario file, or the name of a bundled scenario.
    Raises:
        ValueError: if the scenario's mechanism is not ``unicast``.
    """
    loaded = load_scenario(scenario)
    name = loaded.spec.mechanism.name
    if getattr(loaded.spec.mechanism, "variant", None) != "unicast":
        raise ValueError(
            f'{scenario}: mechanism.name is "{name}", but the limit is proved only for "unicast"'
        )
    contracts = build_game_contracts(loaded.game())
    optimum = solve_optimum(contracts)
    return safe_eta_limit(cast("dict[str, UnicastContract]", contracts), optimum)
