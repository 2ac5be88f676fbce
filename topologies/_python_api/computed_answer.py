"""Put the answer of an ``expected`` function into a scenario whose inputs have been loaded.

The *answer* is what the agents should return, and a run is judged against it. In Python, the user may give
``expected`` as a function that computes it from the agents' inputs. A scenario is plain data, and its inputs
are known only once it is loaded. So it is first loaded with a placeholder, which the answer then replaces.
"""

import json
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal._base.input_snapshot import suspend_snapshot
from vicinal._functions.expected_answer import ExpectedAnswer
from vicinal.topologies._files.array_files import read_array_files
from vicinal.topologies._loading.function_inputs import complete_function_inputs
from vicinal.topologies._python_api.sources import PSEUDO_PATH
from vicinal.topologies._sections.key_paths import look_up
from vicinal.topologies._sections.overrides import to_builtin_types
from vicinal.topologies.scenario import as_scenario_errors

if TYPE_CHECKING:
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

# The value of ``mechanism.expected`` until the inputs are known. Some keys are valid only beside an answer.
PENDING_ANSWER = 0


def with_computed_answer(
    loaded: LoadedScenario, function: Callable[..., object], *, takes_graph: bool
) -> LoadedScenario:
    """Return the scenario with the function's answer in place of ``PENDING_ANSWER``.

    If agents in rounds *depart*, that is, leave for good, the others start again, and the right answer is
    that of their inputs alone. For this case the result also holds the function, but only in this process.

    Args:
        loaded: the scenario, with the placeholder.
        function: the user's ``expected``.
        takes_graph: whether the function gets the graph too.
    Raises:
        ScenarioError: if the function fails, or its answer cannot be expected of these agents.
    """
    section = loaded.spec.mechanism
    with suspend_snapshot(), as_scenario_errors(loaded.path, {}, {}):
        answer = to_builtin_types(ExpectedAnswer(function, loaded, takes_graph=takes_graph).to_json())
        data: dict[str, Any] = {"mechanism": {"name": section.name, "expected": answer}}
        array_files = read_array_files(data, loaded.path.parent)
        complete_function_inputs(data)
        stated = {key: getattr(section, key) for key in section.model_fields_set}
        section = type(section).model_validate(stated | data["mechanism"])
    loaded = replace(
        loaded,
        spec=loaded.spec.model_copy(update={"mechanism": section}),
        text=_write_answer(loaded, answer),
        array_files={**loaded.array_files, **array_files},
    )
    return (
        loaded._with_expected(function=function, takes_graph=takes_graph)
        if loaded._restarts_from_inputs
        else loaded
    )


def _write_answer(loaded: LoadedScenario, answer: object) -> str:
    """Return the text of a scenario with the answer. That of a file stays as the user wrote it."""
    sections = json.loads(loaded.text) if loaded.path == PSEUDO_PATH else {}
    if look_up(sections, ("mechanism", "expected")) != PENDING_ANSWER:
        return loaded.text
    sections["mechanism"]["expected"] = answer
    return json.dumps(sections, indent=2 if "\n" in loaded.text else None, default=str)
