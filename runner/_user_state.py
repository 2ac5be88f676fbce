"""Give notice of state in the user's modules that can make the modes of a run differ."""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING

from vicinal.node._shared_state.entry_points import list_agent_code
from vicinal.node.protocol._user_code import is_bundled

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from vicinal.topologies import LoadedScenario

# The scenario keys that name functions which only the runner calls.
_RUNNER_KEYS = ("mechanism.expected", "mechanism.always", "mechanism.eventually")


@contextmanager
def watch_shared_state(
    loaded: LoadedScenario,
    stopped: Callable[[], bool],
    warn: Callable[[str], None],
) -> Iterator[Callable[[], bool]]:
    """Give notice of the shared state that agents change in the ``with`` block, even if the run fails.

    Yield a replacement for ``stopped``. The run polls it from its first steps on, which lets the watch see a
    change that is later undone.
    """
    paths = _list_agent_code(loaded)
    if not paths or len(loaded.graph) < 2:
        yield stopped
        return
    from vicinal.node._shared_state.watch import SharedStateWatch

    watch = SharedStateWatch(paths)

    def poll() -> bool:
        watch.poll()
        return stopped()

    try:
        yield poll
    finally:
        for notice in watch.finish().values():
            warn(notice)


def warn_of_changed_constants(loaded: LoadedScenario, warn: Callable[[str], None]) -> None:
    """Give notice of each constant of the agents' code that this process has changed. Call this before other
    processes run that code.
    """
    if paths := _list_agent_code(loaded):
        from vicinal.runner._changed_constants import list_changed_constants

        rules = loaded.rules
        parameters = rules.get("parameters", ()) if "class" in rules else ()
        for notice in list_changed_constants(paths, loaded._bundle, parameters):
            warn(notice)


def _list_agent_code(loaded: LoadedScenario) -> list[str]:
    """Return ``module:name`` for each function or class of the user's that the agents run."""
    is_in_main = str(getattr(loaded.spec.mechanism, "function", "")).startswith("__main__:")
    if is_bundled(loaded.family) and not (is_in_main or loaded._user_code_paths()):
        return []  # this spares building the rules
    paths = list_agent_code(loaded.rules, loaded.private.values())
    for plugin in (loaded.environment, loaded.family):
        for key, path in plugin.classes(loaded.spec).items():
            if ":" in path and not (key.startswith(_RUNNER_KEYS) or is_bundled(path)):
                paths.append(path)
    return list(dict.fromkeys(paths))
