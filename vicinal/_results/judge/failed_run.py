"""Log that a run has failed, where its numbers go out without a verdict."""

from typing import TYPE_CHECKING

from vicinal._base.notice import Notice, name_of
from vicinal._caller.request.notices import is_ignored, log_notice

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario


def log_failed_run(loaded: LoadedScenario, result: Result) -> None:
    """If a run has failed, log one line that says why. Call this where its numbers go out without a verdict.

    The line is no notice of the run, so no result holds it, and ``notices.strict`` never sees it.
    """
    if result.passed:
        return
    reason = "; ".join(line.strip() for line in result.verdict.splitlines())
    # The verdict on a wrong answer or an infeasible problem gives the cause in place of the checks' names.
    unnamed = ", ".join(check.name for check in result._broken if check.name not in reason)
    lead = f"the run failed its checks ({unnamed})" if unnamed else "the run failed its checks"
    line = Notice("failed-run", f"{lead}: {reason}")
    if not is_ignored(loaded, line):
        log_notice(line)


def has_announced_round_limit(loaded: LoadedScenario, result: Result) -> bool:
    """Return whether a mechanism has given the notice that it did not converge, even an ignored one.

    For a user's function, ``round-limit`` only says that it ran on, and nothing about the verdict.
    """
    names = map(name_of, result.notices)
    return "round-limit" in names and not loaded.family._runs_bare_function
