"""Build the table of a run's outcome, with one row per agent and the user's names for agents and goods.

``describe_outcome`` needs the scenario and returns JSON data, which is stored with the result.
``build_outcome_table`` needs only that data and the result's numbers, so it runs no code of the mechanism.
"""

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._functions.measurements import ESTIMATE
from vicinal._functions.result_keys import JUDGED_ESTIMATES
from vicinal._results.judge.units import read_declared_units
from vicinal.interface._declarations.overrides import is_outdated
from vicinal.interface.outcome import Column, ColumnLayout, NamedColumn, OutcomeTable
from vicinal.node._user_code.imports import import_object
from vicinal.node.protocol.plain_data import to_plain_data
from vicinal.topologies._files.naming import replace_control_characters
from vicinal.topologies._graphs.agent_names import name_agents_in
from vicinal.topologies._loading.link_ids import name_links
from vicinal.topologies._sections.key_paths import LINK_NAMES

if TYPE_CHECKING:
    from vicinal.interface._run_data.component import Component
    from vicinal.interface.legend import Quantity
    from vicinal.interface.outcome import OutcomeSpec
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

UNMATCHED = "(unmatched)"


class NodeKeyedDict(dict[str, Any]):
    """A dict keyed by agent id. Indexing, ``get`` and ``in`` also accept an agent's node, as 0 for "0"."""

    def __init__(self, values: Any = (), ids: Mapping[Any, str] | None = None) -> None:
        super().__init__(values)
        self._ids = ids or {}

    def _find_id(self, node: Any) -> str | None:
        return self._ids.get(node) or self._ids.get(str(node))

    def __missing__(self, node: Any) -> Any:
        if node not in self:
            raise KeyError(node)
        return self[str(self._find_id(node))]

    def __contains__(self, key: object) -> bool:
        return super().__contains__(key) or super().__contains__(self._find_id(key))

    def get(self, key: Any, default: Any = None, /) -> Any:
        """Return the value of an id or a node, or else ``default``."""
        try:
            return self[key]
        except KeyError:
            return default

    def __deepcopy__(self, memo: dict[int, object]) -> NodeKeyedDict:
        return NodeKeyedDict(to_plain_data(dict(self)), self._ids)


def index_by_node(numbers: dict[str, Any], nodes: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of ``Result.numbers`` in which per-agent values can be looked up either by agent id or by
    the agent's node in the user's graph. ``nodes`` has each agent's node, or else the node's name.
    """
    if all(node == agent and not agent.lstrip("-").isdigit() for agent, node in nodes.items()):
        return dict(numbers)
    ids = {node: agent for agent, node in nodes.items()}
    return {
        key: NodeKeyedDict(x, ids) if isinstance(x, dict) and x and x.keys() <= nodes.keys() else x
        for key, x in numbers.items()
    }


def describe_columns(outcome: OutcomeSpec, goods: Sequence[str] = ()) -> dict[str, Any]:
    """Return the default column layout for the table of each agent's outcome, as JSON data.

    ``outcome`` holds the columns that the mechanism declares, and ``goods`` the names of the goods.
    """
    layout = [
        ColumnLayout(column.name, column.key, "payment")
        if column is outcome.payment
        else ColumnLayout(
            column.name,
            column.key,
            names=list(goods) if column is outcome.allocation or column.name == "price" else [],
        )
        for column in outcome.columns
    ]
    tables = {"tables": outcome.tables, "extra_tables": outcome.extra_tables}
    return {
        "declared": [[column.name, column.key] for column in outcome.columns],
        "payment": None if outcome.payment is None else outcome.payment.name,
        "layout": [asdict(column) for column in layout],
        **{kind: [[table.name, table.key] for table in listed] for kind, listed in tables.items() if listed},
    }


def describe_outcome(
    loaded: LoadedScenario, numbers: Mapping[str, Any], components: Sequence[Component]
) -> dict[str, Any]:
    """Return the JSON data needed to display a run's outcome table: the column layout, the user's names for
    agents and goods, any units, and the agents' utilities. It is empty if the mechanism declares no outcome
    columns.
    """
    outcome = loaded.family.outcome
    if outcome is None:
        return {}
    units = read_declared_units(loaded)
    game = loaded.game()
    legend = loaded.environment.legend(game)
    names = {axis: list(entries) for axis, entries in legend.names.items()}
    names |= loaded.environment.name_outcome_entries(loaded.spec)
    if loaded._has_async_agents and JUDGED_ESTIMATES in numbers:
        outcome = replace(outcome, extra=(Column(ESTIMATE, JUDGED_ESTIMATES), *outcome.extra))
    presentation = describe_columns(outcome, next(iter(names.values()), ()))
    if outcome.table_layout:
        layout = import_object(outcome.table_layout)(game, [component.agents for component in components])
        presentation["layout"] = [asdict(column) for column in layout]
        goods: list[str] = next((column.names for column in layout if column.kind == "amounts"), [])
        if goods and not names:
            names = {"good": goods}
    if loaded.family._last_columns and not is_outdated(loaded.family, "_last_columns", ("judge",)):
        presentation["last"] = [asdict(ColumnLayout(x.name, x.key)) for x in loaded.family._last_columns]
    if link_names := name_links(loaded, legend.links):
        presentation[LINK_NAMES] = link_names
    return presentation | {
        "labels": loaded.labels | {i: _label_flow(i, loaded, route) for i, route in legend.routes.items()},
        **({"routes": {i: " > ".join(x) for i, x in legend.routes.items()}} if legend.routes else {}),
        "roles": {i: name_agents_in(role, link_names) for i, role in legend.roles.items()},
        "suppliers": sorted(legend.givers),
        "names": names,
        "utility": loaded.family._read_utilities(numbers) or compute_utilities(loaded, numbers),
        **({"units": units} if units else {}),
        **({"readings": list(map(str, loaded.readings))} if loaded.readings else {}),
    }


def _label_flow(agent: str, loaded: LoadedScenario, route: Sequence[str]) -> str:
    """Return a flow's name and its ends. The ends alone are its label in the graph, unless it has another."""
    ends = replace_control_characters(f"{route[0]} to {route[-1]}")
    label = loaded.labels.get(agent, ends)
    return f"{agent if label == ends else label}: {ends}"


def compute_utilities(loaded: LoadedScenario, numbers: Mapping[str, Any]) -> dict[str, float]:
    """Return each agent's utility for its allocation, in money. Agents whose utility is undefined are
    omitted, and the dict is empty for a mechanism without payments.
    """
    outcome = loaded.family.outcome
    if outcome is None or outcome.allocation is None or outcome.payment is None:
        return {}
    amounts = numbers.get(outcome.allocation.key, {})
    try:
        with np.errstate(all="ignore"):
            values = loaded.environment.utilities_of_allocation(
                loaded.game(), {i: x for i, x in amounts.items() if x}
            )
    except NotImplementedError, ValueError, ArithmeticError:
        # Either the environment defines no utility functions, or a failed run ended with allocations outside
        # their domain.
        return {}
    return {agent: float(value) for agent, value in values.items() if math.isfinite(value)}


def build_outcome_table(presentation: Mapping[str, Any], numbers: Mapping[str, Any]) -> OutcomeTable:
    """Build the table that shows each agent's outcome, such as its allocation and payment.

    ``presentation`` is the layout from ``describe_outcome``, and ``numbers`` holds the values from the run's
    result.
    """
    declared = {name: numbers.get(key) or {} for name, key in presentation["declared"]}
    agents = sorted({agent for values in declared.values() for agent in values})
    labels, roles = _disambiguate_labels(presentation.get("labels", {})), presentation.get("roles", {})
    named = [NamedColumn("role", "text", {"": roles})] if any(i in roles for i in agents) else []
    named += _fill_columns(presentation["layout"], numbers, labels)
    if utility := presentation.get("utility"):
        paid = declared[presentation["payment"]]
        payoff = {i: x - paid[i] for i, x in utility.items() if isinstance(paid.get(i), int | float)}
        derived = {"utility": utility, "payoff": payoff}
        named += [
            NamedColumn(name, "private", {"": x}) for name, x in derived.items() if name not in declared
        ]
    named += _fill_columns(presentation.get("last", ()), numbers, labels)
    if routes := presentation.get("routes"):
        named.append(NamedColumn("route", "text", {"": {i: routes[i] for i in agents if i in routes}}))
    rows = {agent: {name: values.get(agent) for name, values in declared.items()} for agent in agents}
    suppliers = frozenset(presentation.get("suppliers", ()))
    return OutcomeTable(tuple(declared), rows, presentation["payment"], tuple(named), labels, suppliers)


def _fill_columns(
    layouts: Iterable[Mapping[str, Any]], numbers: Mapping[str, Any], labels: Mapping[str, str]
) -> Iterator[NamedColumn]:
    """Yield the column for each ``ColumnLayout``, given as JSON data, for which the result has numbers."""
    for layout in (ColumnLayout(**column) for column in layouts):
        entries: dict[str, dict[str, Any]] = {}
        for agent, value in sorted((numbers.get(layout.key) or {}).items()):
            for entry, cell in _split_into_cells(layout, agent, value, labels):
                entries.setdefault(entry, {})[agent] = cell
        if layout.of_agents:
            entries = dict(sorted(entries.items(), key=lambda item: (item[0] == UNMATCHED, item[0])))
        if entries:
            yield NamedColumn(layout.name, layout.kind, entries)


def _disambiguate_labels(labels: Mapping[str, str]) -> dict[str, str]:
    """Add the agent's id to each label that several agents share."""
    times = Counter(labels.values())
    return {i: f"{i}: {label}" if times[label] > 1 else label for i, label in labels.items()}


def tabulate_quantities(quantities: Iterable[Quantity]) -> OutcomeTable:
    """Return a table of the agents' final values, for a mechanism that declares no outcome."""
    values = {q.name: q.values for q in quantities if q.of == "agent" and q.values}
    layout = [{"name": name, "key": name} for name in values]
    return build_outcome_table(
        {"declared": [[n, n] for n in values], "payment": None, "layout": layout}, values
    )


def _split_into_cells(
    layout: ColumnLayout, agent: str, value: Any, labels: Mapping[str, str]
) -> Iterator[tuple[str, Any]]:
    """Split one of an agent's results into table cells, for example an allocation into one cell per good.

    Yield (name, cell) pairs. A scalar gives one pair with an empty name.
    """
    names = layout.own_names.get(agent, layout.names)
    if layout.of_agents:
        names = [labels.get(name, name) for name in names]
    names = _make_unique(names)
    if value is None:
        return
    if layout.kind in ("choice", "winner"):
        yield "", dict(enumerate(names)).get(value, UNMATCHED)
    elif layout.kind == "actions":
        yield from ((str(stage), names[int(action)]) for stage, action in enumerate(value, 1))
    elif layout.kind == "lottery":
        outcomes = [name for name in names if name != UNMATCHED]
        yield from zip(outcomes, value, strict=False)
        if len(value) > len(outcomes) or UNMATCHED in names:
            yield UNMATCHED, math.fsum(value[len(outcomes) :])
    elif isinstance(value, Mapping):
        yield from ((str(key), cell) for key, cell in value.items())
    elif not isinstance(value, list | tuple):
        yield "", value
    elif len(names) == len(value):
        yield from zip(names, value, strict=True)
    else:
        yield from ((str(k) if len(value) > 1 else "", cell) for k, cell in enumerate(value))


def _make_unique(names: list[str]) -> list[str]:
    if len(set(names)) == len(names):
        return names
    return [f"{name} ({k})" if names.count(name) > 1 else name for k, name in enumerate(names, 1)]
