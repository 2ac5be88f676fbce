"""The folder ``arrays`` of a run or a sweep of a user's function."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from vicinal._base.user_errors import as_user_error
from vicinal.node._arrays import references
from vicinal.node._arrays.array_file import ArrayFile, ArrayFileError

if TYPE_CHECKING:
    from contextlib import AbstractContextManager
    from pathlib import Path

    from vicinal.topologies._loading.loaded_scenario import LoadedScenario


def explain_array_errors() -> AbstractContextManager[None]:
    """Raise ``UserError`` for an array's file that turns out to be missing, damaged or altered."""
    return as_user_error(ArrayFileError)


def list_agents_arrays(loaded: LoadedScenario, agents: Iterable[str]) -> dict[str, ArrayFile]:
    """Return the arrays that these agents may see, by name: those of their inputs and of the rules."""
    if not loaded.array_files:
        return {}
    return references.list_files([loaded.rules, *(loaded.private.get(agent) for agent in agents)])


def save_input_arrays(loaded: LoadedScenario, directory: Path) -> None:
    """Write those arrays of a scenario that a directory lacks. Raise ``OSError`` if that fails."""
    with explain_array_errors():
        for file in loaded.array_files.values():
            file.save(directory)


def open_stored_arrays(value: Any, directory: Path) -> Any:
    """Return stored JSON data with its references bound, after comparing each file with its digest."""
    with explain_array_errors():
        bound = references.bind_to_folder(value, directory)
        for file in references.list_files(bound).values():
            file.verify()
    return bound
