"""Keep the user's names of links that have got ids, as those do that may be agents."""

from collections.abc import Container, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from pydantic import ValidationError

from vicinal.interface.errors import Invalid, Problem, format_key_path
from vicinal.topologies._files.naming import replace_control_characters
from vicinal.topologies._graphs.agent_names import name_agents_in
from vicinal.topologies._loading.validation_errors import translate_validation_errors
from vicinal.topologies._sections.key_paths import LINK_NAMES

if TYPE_CHECKING:
    from vicinal.interface.legend import Link
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario
    from vicinal.topologies.model import Scenario


def note_link_names(
    scenario: Scenario, agents: Container[str], names: Mapping[str, str]
) -> tuple[Scenario, Mapping[str, str]]:
    """Note those ``names``, which are by id, that are no agent's, if the environment has a key for them.

    Returns:
        The scenario, and the names that it has not taken.
    """
    section = scenario.environment
    of_links = {i: name for i, name in names.items() if i not in agents}
    if not of_links or LINK_NAMES not in type(section).model_fields:
        return scenario, names
    section = section.model_copy(update={LINK_NAMES: (getattr(section, LINK_NAMES) or {}) | of_links})
    others = {i: name for i, name in names.items() if i in agents}
    return scenario.model_copy(update={"environment": section}), others


@contextmanager
def name_links_in_problems(names: Mapping[str, str], data: Mapping[str, Any]) -> Iterator[None]:
    """Write the user's names for their ids in the problems that leave the block, which may fill ``names``.

    ``data`` has the sections that the block validates.
    """
    try:
        yield
    except (Invalid, ValidationError) as error:
        if not (changed := {i: name for i, name in names.items() if name != i}):
            raise
        problems = error.problems if isinstance(error, Invalid) else translate_validation_errors(error, data)
        raise Invalid(*(_name_problem(problem, changed) for problem in problems)) from None


def _name_problem(problem: Problem, names: Mapping[str, str]) -> Problem:
    segments = problem.key.split(".")
    segments[2:] = [format_key_path([names[x]]) if x in names else x for x in segments[2:]]
    got, expected = (name_agents_in(text, names) for text in (problem.got, problem.expected))
    return replace(problem, key=".".join(segments), got=got, expected=expected)


def name_links(loaded: LoadedScenario, links: Iterable[Link]) -> dict[str, str]:
    """Return id -> name for those links whose id is not the user's name."""
    names = _collect_names(loaded)
    return {link.name: names[link.name] for link in links if link.name in names}


def restore_link_names(loaded: LoadedScenario, table: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return ``[environment]`` or a private input for display, with names for the ids of any links."""
    if LINK_NAMES not in type(loaded.spec.environment).model_fields:
        return table
    names = {i: replace_control_characters(name) for i, name in _collect_names(loaded).items()}

    def rename(value: object) -> object:
        if isinstance(value, Mapping):
            return {rename(key): rename(entry) for key, entry in value.items()}
        if isinstance(value, list):
            return [rename(entry) for entry in value]
        return names.get(value, value) if isinstance(value, str) else value

    return {key: x if isinstance(x, str) else rename(x) for key, x in table.items() if key != LINK_NAMES}


def _collect_names(loaded: LoadedScenario) -> dict[str, str]:
    """Return id -> name for all that may be a link, and whose id is not the user's name."""
    names: dict[str, str] = getattr(loaded.spec.environment, LINK_NAMES, None) or {}
    if loaded.environment._links_need_ids:
        return names | {i: str(node) for i, node in loaded.nodes.items() if str(node) != i}
    return names
