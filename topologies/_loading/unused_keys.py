"""Name the keys of a valid scenario that have no effect because of the place in which they stand."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.topologies._graphs.connectivity import runs_on_any_graph
from vicinal.topologies._loading.validation_errors import fields_by_key
from vicinal.topologies._sections.dropped_entries import describe_unused_input, spell_value
from vicinal.topologies._sections.override_notices import RULES
from vicinal.topologies.faults import LinkFaults
from vicinal.topologies.model import Scenario

if TYPE_CHECKING:
    from vicinal.interface.section import Section
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario
    from vicinal.topologies.faults import FaultsSection

# The other keys at the top of a scenario are sections.
_PLAIN_KEYS = frozenset({"name", "title", "seed", "defaults", "include"})
_READS_ALL_RULES = rb"\*\*[\w.]*rules\b|rules\.(items|values)\("


def describe_repeated_links(faults: FaultsSection | None) -> list[str]:
    """Return a notice about the first table of ``faults.link`` that loses a rate to a later one.

    A later table that only gives another rate to some of its links is an exception, and gets no notice.
    """
    if faults is None or len(faults.link) < 2:
        return []
    common = faults.model_dump(mode="json", include=set(LinkFaults.model_fields))
    in_effect = {link: _list_rates(table) for table in faults.link_rates for link in table.links}
    for table in faults.link:
        for link in table.links if table.bandwidth else ():
            in_effect[link] = in_effect.get(link, {}) | {"bandwidth": table.bandwidth}
    for index, table in enumerate(faults.link):
        rates = _list_rates(table)
        used = {
            key for link in table.links for key, x in in_effect.get(link, {}).items() if rates.get(key) == x
        }
        for link in table.links:
            kept = in_effect.get(link, {})
            lost = {
                key: rate
                for key, rate in rates.items()
                if rate != kept.get(key, common.get(key)) and not (key in kept and key in used)
            }
            if lost:
                merged = spell_value({"links": [[*link]], **lost, **kept})
                return describe_unused_input(
                    {(key,): rate for key, rate in lost.items()},
                    f"a later table of faults.link replaces the earlier for {link[0]} -> {link[1]}",
                    f"give that link one table only, such as {merged}",
                    source=f"faults.link[{index}]",
                )
    return []


def _list_rates(table: LinkFaults) -> dict[str, Any]:
    return table.model_dump(mode="json", exclude={"links"}, exclude_none=True)


def describe_keys_among_rules(loaded: LoadedScenario) -> Iterator[str]:
    """Yield a notice for each rule of a file that is named like a scenario's key, and unknown to the code.

    In TOML, a line that is added at the end of a file belongs to the last table.
    """
    section = loaded.spec.mechanism
    if loaded.path.suffix.lower() != ".toml" or not runs_on_any_graph(dict(section)):
        return
    places = {name: _find_place(name, value, type(section)) for name, value in section.rules.items()}
    doubtful = {name: place for name, place in places.items() if place and name in loaded.text}
    if not doubtful or loaded._has_script_code or not loaded.own_modules:
        return
    code = b"\n".join(text for name, text in loaded._bundle.contents.items() if name.endswith(".py"))
    for name, place in doubtful.items():
        if not re.search(rb"\b%b\b|%b" % (name.encode(), _READS_ALL_RULES), code):
            yield from describe_unused_input(
                {(*RULES, name): section.rules[name]},
                f"{name} stands under [mechanism.rules], and your code never mentions it",
                f"if you mean the scenario's key, move it to {place}",
                within=RULES,
            )


def _find_place(name: str, value: object, section: type[Section]) -> str | None:
    """Return where a scenario takes a key of this name and value, or None if it has none."""
    if name in _PLAIN_KEYS:
        return "the top of the file"
    if name in Scenario.model_fields:
        return f"[{name}]" if isinstance(value, Mapping) else None
    return "[mechanism]" if name in fields_by_key(section) else None
