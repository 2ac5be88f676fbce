"""Refuse a run that a module starts while it is imported, if the agents would have to import that module.

A thread would wait for the import, which waits for the run. A process would import the module again, and
start a run of its own. But the module may have any kind of guard against that, so one process tries it first.
"""

import contextlib
import importlib
import os
import subprocess
import sys
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from vicinal._caller.scenario_code import list_scenario_agent_code
from vicinal._caller.threads.caller import list_waiting_imports
from vicinal.errors import UserError
from vicinal.node._user_code.imports import ask_for_guard
from vicinal.node._user_code.script_objects import SCRIPT_PREFIX

if TYPE_CHECKING:
    from vicinal.node._user_code.script_copy import ScriptCopy
    from vicinal.topologies import LoadedScenario

_STARTS_A_RUN = 97  # the exit code of a trial that has found a run
_TRIAL_SECONDS = 60.0
_TRIAL_PROGRAM = (
    f"import sys; sys.path[:] = sys.argv[2:]; from {__name__} import _try_import\n"
    f"sys.exit({_STARTS_A_RUN} if _try_import(sys.argv[1]) else 0)"
)
_is_trial = False
_has_found_run = False


def require_guard_for_thread(loaded: LoadedScenario) -> None:
    """Raise ``UserError`` if another thread cannot import the agents' code before this call ends."""
    if waiting := list_waiting_imports():
        for path in list_scenario_agent_code(loaded):
            if (module := path.partition(":")[0]) in waiting:
                _end_trial(module)
                raise UserError(ask_for_guard(module))


def require_guard_for_agents(loaded: LoadedScenario, script: ScriptCopy | None) -> None:
    """Raise ``UserError`` if each agent's process would start this run again."""
    from vicinal.runner._launch.launchers.launcher import build_agent_environment

    for module in _list_modules_to_try([loaded], script):
        folders = [os.path.abspath(folder) for folder in sys.path]
        with contextlib.suppress(subprocess.TimeoutExpired):  # a slow import is no proof of a run
            trial = subprocess.run(
                [sys.executable, "-P", "-c", _TRIAL_PROGRAM, module, *folders],
                env=build_agent_environment(),
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=_TRIAL_SECONDS,
                check=False,
            )
            if trial.returncode == _STARTS_A_RUN:
                raise UserError(ask_for_guard(module))


def require_guard_for_workers(variants: Sequence[LoadedScenario], script: ScriptCopy | None) -> None:
    """Raise ``UserError`` if each worker process of a sweep would start this sweep again."""
    from vicinal._caller.threads.pool_worker import map_in_processes

    for module in _list_modules_to_try(variants, script):
        for _, starts_a_run in list(map_in_processes(_try_import, [module], 2, if_killed=lambda: True)):
            if starts_a_run:
                raise UserError(ask_for_guard(module))


def _list_modules_to_try(scenarios: Iterable[LoadedScenario], script: ScriptCopy | None) -> list[str]:
    """Return the agents' modules whose import, or that of whose package, is waiting for this call."""
    if not (waiting := list_waiting_imports()):
        return []
    paths = {path for loaded in scenarios for path in list_scenario_agent_code(loaded)}
    needed = {path.partition(":")[0] for path in paths if not path.startswith(SCRIPT_PREFIX)}
    needed.update(() if script is None else (name.partition(":")[0] for name in script.modules))
    modules = sorted(name for name in waiting if any(f"{n}.".startswith(f"{name}.") for n in needed))
    if modules:
        _end_trial(modules[0])
    return modules


def _end_trial(module: str) -> None:
    """In a trial, refuse the run, which then leaves no directory. Remember that, in case it is caught."""
    global _has_found_run
    if _is_trial:
        _has_found_run = True
        raise UserError(ask_for_guard(module))


def _try_import(module: str) -> bool:
    """Return whether a module starts a run that needs it, when this process imports it."""
    global _is_trial
    _is_trial = True
    try:
        with open(os.devnull, "w", encoding="utf-8") as nowhere, contextlib.redirect_stdout(nowhere):
            importlib.import_module(module)
    except UserError:  # the run was refused, perhaps because its directory exists already
        return True
    except Exception:
        return _has_found_run  # the agents report any other error when they import the module
    return _has_found_run
