"""Compare the outcome that each agent reports with what the mechanism's rules give.

A judge tests properties, such as efficiency, that a wrong tax or price may leave intact. This comparison is
the one with which ``vicinal check`` begins, made by the run itself.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice
from vicinal._results.judge.split_runs import restrict_scenario_to_agents
from vicinal.interface._declarations.overrides import is_outdated
from vicinal.interface.checks import REPORTED_RESULTS_CHECK, Check, measured
from vicinal.interface.mechanism import Mechanism
from vicinal.node._user_code.source_files import is_bundled
from vicinal.node.protocol._rules.utility_tables import list_utility_functions

if TYPE_CHECKING:
    from vicinal._results.judge.components import Reports
    from vicinal.interface.game import FinishedRun
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

# The key of a result's numbers that describes a mismatch. Only a run that fails by it has the key.
MISREPORTED_OUTCOME = "misreported_outcome"


def can_recompute_outcome(mechanism: Mechanism) -> bool:
    """Return whether a mechanism has the comparison. A subclass with its own ``verify`` gives it up."""
    if type(mechanism)._compare_outcome is Mechanism._compare_outcome:
        return False
    return not is_outdated(mechanism, "_compare_outcome", ("verify",))


def compare_reported_outcomes(
    loaded: LoadedScenario,
    reports: Reports,
    run: FinishedRun,
    numbers: Mapping[str, Any],
    warn: Callable[[str], None],
) -> str | None:
    """Return the mismatch that fails the run, or None.

    If a user's code took part, a mismatch goes to ``warn`` instead, because that code may change the rules on
    purpose. A utility function cannot.

    Args:
        numbers: what the mechanism's judge returned for ``run``.
    """
    mechanism = loaded.family
    components = _split_into_complete_components(loaded, reports, run)
    functions = {path for private in loaded.private.values() for path in list_utility_functions(private)}
    if is_bundled(mechanism) and all(map(is_bundled, set(loaded._user_code_paths()) - functions)):
        return _find_mismatch(loaded, components, numbers)
    try:
        mismatch = _find_mismatch(loaded, components, numbers)
    except Exception as error:  # results of another form are valid for a subclass, so the run goes on
        mismatch = f"the results cannot be recomputed ({type(error).__name__}: {error})"
    if mismatch is not None:
        warn(
            Notice(
                "mechanism-caveat",
                f"reported-results: {mismatch}; the run's own code departs from the rules of the bundled "
                "mechanism. If that is intended, override verify() in a subclass",
            )
        )
    return None


def _split_into_complete_components(
    loaded: LoadedScenario, reports: Reports, run: FinishedRun
) -> Iterator[FinishedRun]:
    """Yield each connected component as a run of its own.

    Skip one in which an agent took part but did not report, since the outcome depends on its final message.
    """
    for component in run.finished_components:
        if not component.unheard:
            game = restrict_scenario_to_agents(loaded, reports, component.agents).game()
            results = {agent: run.results[agent] for agent in component.agents}
            yield replace(run, game=game, components=(component,), results=results, record=None)


def _find_mismatch(
    loaded: LoadedScenario, components: Iterator[FinishedRun], numbers: Mapping[str, Any]
) -> str | None:
    for component in components:
        check = loaded.family._compare_outcome(component, numbers)
        if check is not None and check.verdict == "fail":
            return check.flaw
    return None


def check_misreported_outcome(mismatch: str) -> Check:
    """Return the failed check for a mismatch that ``compare_reported_outcomes`` found."""
    reason = "the agents' results, compared with what the mechanism's rules give"
    return measured(REPORTED_RESULTS_CHECK, 1.0, 0.0, reason, mismatch, value="differ")
