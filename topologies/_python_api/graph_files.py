"""Read the graph file of a call that has no scenario, such as ``explore`` or ``connect``, as a run would.

Such a call has no place for the keys that say how to read the file. So it also takes a TOML file that holds
only the table ``[topology]``.
"""

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import reword
from vicinal.interface.errors import ScenarioError, format_for_error, format_name_list
from vicinal.topologies._loading.edge_notices import require_stated_rows
from vicinal.topologies._loading.graph_building import build_any_graph
from vicinal.topologies._python_api.graph_file_overrides import validate_topology
from vicinal.topologies._python_api.sources import is_graph_file, restore_user_graph
from vicinal.topologies.model import ExplicitTopology, FileTopology
from vicinal.topologies.scenario import as_scenario_errors, read_scenario_file

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.interface._built_graph import BuiltGraph
    from vicinal.topologies._python_api.edge_sources import SourceGraph

_KEYS = "|".join(sorted(FileTopology.model_fields.keys() - {"file"}))
_TABLE_OF_KEY = re.compile(rf"\btopology\.(?=({_KEYS})\b)")
_NAMED_KEY = re.compile(rf"{_TABLE_OF_KEY.pattern}|\b({_KEYS}) = ")


def read_graph_path(path: Path, notes: list[str], *, directed: bool) -> SourceGraph:
    """Return the graph of a file, and add the notices of its reading to ``notes``.

    Args:
        directed: whether to take the edges as one-way. Otherwise the file decides.
    Raises:
        ValueError: if a run of the user's own agents would refuse the file.
    """
    has_keys = False
    try:
        has_keys = path.suffix.lower() == ".toml" or (path.is_file() and not is_graph_file(path))
        table = _read_topology_table(path) if has_keys else {"file": path.name}
        built = _build_graph(path, table, directed=directed)
    except ScenarioError as error:
        raise ValueError(str(error) if has_keys else _explain_keys(str(error), path)) from None
    for note in built.notes:
        text = note if has_keys else _explain_keys(note, path)
        # For a key with its table, the terminal would advise `overrides`, which these calls do not have.
        notes.append(reword(note, _TABLE_OF_KEY.sub("", text)))
    return replace(restore_user_graph(built), file=built)


def _read_topology_table(path: Path) -> Any:
    _, sections = read_scenario_file(path)
    if sections.keys() != {"topology"}:
        got = format_name_list(sorted(sections)) or "nothing"
        raise ScenarioError(f"{path}: holds {got}; expected only the table [topology], or a graph file")
    return sections["topology"]


def _build_graph(path: Path, table: Any, *, directed: bool) -> BuiltGraph:
    if directed and isinstance(table, dict):
        table = table | {"directed": True}
    data = {"topology": table}
    with as_scenario_errors(path, data, {}):
        topology = validate_topology(data)
        if not isinstance(topology, FileTopology | ExplicitTopology):
            raise ScenarioError(f"{path}: its table [topology] lists no graph; expected `file` or `edges`")
        built = build_any_graph(topology, 0, path.parent, for_function=True)
        require_stated_rows(built)
    return built


def _explain_keys(text: str, path: Path) -> str:
    """Add to an error or a notice where the keys go that it names."""
    if not _NAMED_KEY.search(text):
        return text
    return (
        f"{text}. Such keys go into a TOML file that you pass instead, "
        f"below the lines [topology] and file = {format_for_error(path.name)}"
    )
