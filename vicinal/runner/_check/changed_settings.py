"""Check a run whose program may have changed the settings in its modules, of which only the files are stored.

Such a setting may or may not matter. So a pass with the stored modules counts, whereas a failure proves
nothing, unless the code does not even agree with itself.
"""

import sys
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from types import ModuleType
from typing import TYPE_CHECKING

from vicinal._base.context_blocks import set_in_block
from vicinal._results.judge.replay import REPLAY_OUTCOMES
from vicinal._results.judge.run_loading import load_recorded_run
from vicinal._results.record.run_files.directory import read_meta
from vicinal.errors import RunFailed, UserError
from vicinal.interface.checks import REPLAY_CHECK, measured
from vicinal.interface.errors import format_name_list
from vicinal.node._user_code.modules.reloading import forget_modules
from vicinal.node._user_code.modules.setting_digests import digest_settings, list_different_settings
from vicinal.node._user_code.source_files import format_user_error_location, is_users_module

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._results.judge.recorded_run import RecordedRun
    from vicinal.runner._check.run_checks import CheckReport

type Checker = Callable[[RecordedRun], CheckReport]

# The user's modules that only checks have imported. Those of the calling program must stay as they are.
_imported_for_checks: dict[str, ModuleType] = {}


@dataclass
class _Attempt:
    """One check of a run with its stored modules.

    Attributes:
        report, error: the report, or else what the user's code has raised.
        outcomes: what its replays have given.
        settings: the digests of the modules' settings.
    """

    report: CheckReport | None = None
    error: Exception | None = None
    outcomes: list[str] = field(default_factory=list)
    settings: dict[str, str] = field(default_factory=dict)

    def agrees_with(self, other: _Attempt) -> bool:
        return self.outcomes == other.outcomes and type(self.error) is type(other.error)

    def finish(self) -> CheckReport:
        if self.error is not None:
            raise self.error
        assert self.report is not None
        return self.report


def check_with_stored_code(directory: Path, check: Checker) -> CheckReport:
    """Apply ``check`` to a stored run with its code, or without it if that lacks the run's settings."""
    first = _attempt_check(directory, check)
    if first.report is not None and not first.report.failed:
        return first.report
    if not (changed := _list_changed_settings(directory, first)):
        return first.finish()
    cause = f"the program had changed {format_name_list(changed)}"
    is_repeatable = True
    if first.outcomes or first.error is not None:
        # An import may seed a generator or draw from one, so the second replay gets its own.
        forget_modules({name: x for name, x in _imported_for_checks.items() if sys.modules.get(name) is x})
        is_repeatable = first.agrees_with(_attempt_check(directory, check))
    lost = f"{cause}, and a run stores only the files of modules"
    report = check(replace(load_recorded_run(directory, code=False), _lost_code=lost))
    if is_repeatable:
        return report
    flaw = (
        "two replays of the stored code disagree, so the run cannot be repeated with any settings; let the "
        "agents draw from config.random or node.random, and read no clock"
    )
    failure = measured(REPLAY_CHECK, 1.0, 0.0, "further replays that differ from the first", flaw)
    return replace(report, lines=(*report.lines, failure))


def _attempt_check(directory: Path, check: Checker) -> _Attempt:
    attempt = _Attempt()
    known = set(sys.modules)
    run = load_recorded_run(directory)
    _imported_for_checks.update({x: sys.modules[x] for x in sys.modules.keys() - known if is_users_module(x)})
    paths = () if run.whole._placeholder_mechanism is not None else run.whole._user_code_paths()
    imported = digest_settings(paths)
    try:
        with set_in_block(REPLAY_OUTCOMES, attempt.outcomes):
            attempt.report = check(run)
    except (RunFailed, UserError) as error:
        attempt.error = error
    except Exception as error:  # without its settings, the user's code may raise anything
        if not format_user_error_location(error):
            raise
        attempt.error = error
    attempt.settings = digest_settings(paths) | imported  # only the replay has filled the caches
    return attempt


def _list_changed_settings(directory: Path, attempt: _Attempt) -> list[str]:
    meta = read_meta(directory)
    assigned, stored = meta.get("assigned"), meta.get("variables")
    names = list(map(str, assigned)) if isinstance(assigned, list) else []
    if isinstance(stored, dict):
        names += list_different_settings(stored, attempt.settings)
    return list(dict.fromkeys(names))
