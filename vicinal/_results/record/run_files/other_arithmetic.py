"""Tell which stored runs had arithmetic that the bundled mechanisms no longer contain.

Such a run is judged by its recorded outcome. ``vicinal check`` still compares ``result.json`` with the final
reports, and tests feasibility, budgets and balance. Only what would have to repeat the agents' work has no
verdict. If you change what a mechanism computes, add a case here, and a sample to ``tests/released``.
"""

from typing import TYPE_CHECKING

from vicinal._results.record.run_files.directory import is_written_before, read_json_object, read_meta
from vicinal.interface.checks import DEVIATION, RATIONALITY, REPORTED_RESULTS_CHECK
from vicinal.topologies._loading.stored_scenarios import has_weighted_summary

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

_APEX_REPLAY = ("agreement", "reports", "prices")
_SOLVED_GAME = ("equilibrium", "expected_payoffs", DEVIATION, "beliefs", "prescriptions")


def list_unrepeatable(loaded: LoadedScenario, directory: Path) -> tuple[str, ...]:
    """Return the checks, and the keys of ``result.json``, that this version cannot repeat for a stored run.

    The result is empty if the run had today's arithmetic.
    """
    # A user's subclass has a name of its own, and the arithmetic of its bases.
    names = {vars(base).get("name") for base in type(loaded.family).__mro__} | {loaded.spec.mechanism.name}
    has_first_defaults = loaded.spec.defaults == 1

    def is_before(release: tuple[int, int]) -> bool:
        return is_written_before(read_meta(directory), release)

    if names & {"apex-voting", "apex-allocation", "apex-matching"}:
        if has_first_defaults:  # the agents computed in tokens, and their certificates had no limit
            return (*_APEX_REPLAY, "certificate")
        if any("ignored" in own for own in loaded.private.values()) and is_before((0, 21)):
            return _APEX_REPLAY  # the scores of impossible outcomes counted for the scale of the others
    elif names & {"fair", "fair-bayesian", "clarke", "peak-price"}:
        if has_first_defaults or is_before((0, 16)):  # the solvers had other tolerances
            return (REPORTED_RESULTS_CHECK,)
    elif "proportional-network" in names:
        if has_first_defaults:  # gains and losses were relative to a larger amount of money
            return REPORTED_RESULTS_CHECK, DEVIATION, RATIONALITY
        if is_before((0, 21)):  # consumers found their regrets by coordinate ascent
            return (REPORTED_RESULTS_CHECK,)
    elif "dynamic-game" in names and has_first_defaults:  # the solver had absolute tolerances
        return _SOLVED_GAME
    elif "summary" in names and has_weighted_summary(read_json_object(directory / "resolved.json")):
        return (REPORTED_RESULTS_CHECK,)
    return ()
