"""Match scores that are given by name to alternatives, items and partners."""

from collections.abc import Hashable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.interface.errors import format_name_list, invalid
from vicinal.topologies._files.table_loading import normalise_name

if TYPE_CHECKING:
    from vicinal.topologies._tables.named_values import NamedValues


def to_capacities_setting(capacities: Mapping[str, float]) -> dict[str, object]:
    """Convert the items' capacities to the scenario setting ``environment.capacities``.

    The setting is a dict by item name. If the items have only the placeholder names ``good-0``, ``good-1``,
    ..., it is a list or a single number.
    """
    counts = list(capacities.values())
    if list(capacities) != [f"good-{k}" for k in range(len(counts))]:
        return {"capacities": dict(capacities)}
    return {"capacities": counts[0] if len(counts) == 1 else counts}


def order_scores_by_partner(section: dict[str, Any], table: NamedValues) -> dict[str, list[Any]]:
    """Return each agent's scores for its possible partners, in the order in which the table counts them."""
    agents = list(table.ids.values()) if table.follows_graph else sorted(table.ids.values() or table.places)
    first = set(_find_first_side(section, agents, table.ids))
    scores = table.with_agent_id_columns()
    sides = [[j for j in agents if j in first], [j for j in agents if j not in first]]
    if len(sides[0]) == len(sides[1]) and set(map(normalise_name, agents)).isdisjoint(
        map(normalise_name, scores.columns)
    ):
        placeholders = [f"partner {k}" for k in range(1, len(sides[0]) + 1)]
        if rows := scores.rows_by_position(placeholders):
            return rows
    return {i: scores.ordered_row(i, sides[i in first]) for i in scores.rows}


def order_scores_by_id(
    section: dict[str, Any], rows: Mapping[str, Any], nodes: Mapping[str, Hashable]
) -> dict[str, list[Any]]:
    """Return lists of scores that follow the graph's order in ascending order of the partners' ids."""
    agents = list(nodes)
    first = _find_first_side(section, agents, {str(node): agent for agent, node in nodes.items()})
    section.setdefault("side", first)
    sides = [[j for j in agents if j in first], [j for j in agents if j not in first]]
    ordered = {}
    for agent, row in rows.items():
        partners = sides[agent in first]
        if isinstance(row, list | tuple) and len(row) == len(partners):  # validation reports any other row
            scores = dict(zip(partners, row, strict=True))
            ordered[agent] = [scores[partner] for partner in sorted(partners)]
    return ordered


def list_scores_by_partner(section: dict[str, Any], nodes: Mapping[str, Hashable]) -> None:
    """Replace each table by partner in ``environment.scores`` with a list in ascending order of their ids.

    Raises:
        Invalid: unless each table names exactly the agents of the other side.
    """
    ids = {str(node): agent for agent, node in nodes.items()}
    first = set(_find_first_side(section, sorted(nodes), ids))
    for agent, row in section["scores"].items():
        if not isinstance(row, dict) or agent not in nodes:  # validation reports an unknown agent
            continue
        partners = [j for j in sorted(nodes) if (j in first) != (agent in first)]
        scores = {ids.get(name, name): score for name, score in row.items()}
        if len(scores) < len(row) or scores.keys() != set(partners):
            names = format_name_list([str(nodes[j]) for j in partners])
            expected = f"one for each of {names}, who are on the other side by environment.side"
            raise invalid(
                f"environment.scores.{agent}", f"got scores for {format_name_list(list(row))}", expected
            )
        section["scores"][agent] = [scores[j] for j in partners]


def _find_first_side(section: dict[str, Any], agents: list[str], ids: Mapping[str, str]) -> list[str]:
    """Return the stated side, in which ids replace the names of nodes, or else the first half."""
    if not isinstance(section.get("side"), list):
        return agents[: len(agents) // 2]
    names = (tuple(name) if isinstance(name, list) else name for name in section["side"])
    section["side"] = [ids.get(str(name), str(name)) for name in names]
    return list(section["side"])
