"""The file ``expected.json``, with the expected answer for the agents that stayed until the end of a run.

``resolved.json`` has the answer for all agents, and a script's function cannot be loaded later. Without this
file, a stored run was judged by that first answer. The file has the keys ``format``, ``departed`` for the
agents that did not stay, and ``answer``.
"""

from typing import TYPE_CHECKING

from vicinal._results.record.run_files.directory import read_json_object, write_json
from vicinal._results.record.run_files.stored_arrays import open_stored_arrays
from vicinal.errors import UserError
from vicinal.node._arrays.references import save_files
from vicinal.topologies._sections.overrides import to_builtin_types

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._results.judge.result import Result
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

ANSWER_FILE = "expected.json"
_FORMAT = 1


def write_final_answer(directory: Path, loaded: LoadedScenario, result: Result) -> None:
    """Store the answer by which a run was judged, if departures have changed it. It may raise ``OSError``."""
    if loaded._expected is None or not (final := loaded._expected.for_members(result.components)).departed:
        return
    answer = final.to_json()
    save_files(answer, directory)
    stored = {"format": _FORMAT, "departed": sorted(final.departed), "answer": to_builtin_types(answer)}
    write_json(directory / ANSWER_FILE, stored)


def with_final_answer(directory: Path, loaded: LoadedScenario) -> LoadedScenario:
    """Return a stored run's scenario with the answer by which the run was judged.

    Raises:
        UserError: if the file is damaged.
    """
    path = directory / ANSWER_FILE
    if not path.is_file():
        return loaded._with_expected(function=None)
    match read_json_object(path):
        case {"format": 1, "departed": list(departed), "answer": answer} if all(
            agent in loaded.agents for agent in departed
        ):
            given = open_stored_arrays(answer, directory)
            return loaded._with_expected(given=given, function=None, departed=frozenset(departed))
    raise UserError(f"{path}: damaged; expected format {_FORMAT}, with the departed agents and an answer")
