"""Keep the user's names of links that have got ids, as those do that may be agents."""

from collections.abc import Container, Iterable, Mapping
from typing import TYPE_CHECKING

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


def name_links(loaded: LoadedScenario, links: Iterable[Link]) -> dict[str, str]:
    """Return id -> name for those links whose id is not the user's name."""
    names = getattr(loaded.spec.environment, LINK_NAMES, None) or {}
    if loaded.environment._links_need_ids:
        names = names | {i: str(node) for i, node in loaded.nodes.items() if str(node) != i}
    return {link.name: names[link.name] for link in links if link.name in names}
