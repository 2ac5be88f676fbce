"""Write a loaded scenario as a file that a person can read and edit."""

import copy
import json
import re
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal._results.record.run_files.stored_arrays import save_input_arrays
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._authoring.toml_format import format_entry, format_key

if TYPE_CHECKING:
    from vicinal.topologies import LoadedScenario

_HEADER = "# The graph, the settings, and the private inputs of ALL agents."


def choose_sections(loaded: LoadedScenario, stated: str) -> dict[str, Any]:
    """Return the shortest sections that load as the same scenario.

    Args:
        stated: the scenario's text without defaults. It lacks the overrides of a scenario's file.
    """
    text = stated.lstrip()
    data: dict[str, Any] = json.loads(text) if text.startswith("{") else tomllib.loads(text)
    data["seed"] = loaded.spec.seed
    if loaded.spec.record.trace is not None:
        data.setdefault("record", {})["trace"] = loaded.spec.record.trace
    if not loaded._whole_graph_attributes:
        _drop_whole_graph_attributes(data.get("topology", {}))
    # Another version of networkx may generate another graph, and a broker's URL may hold a password.
    if "edges" in data.get("topology", {}) and loaded.spec.broker.url is None:
        for candidate in (_shorten(copy.deepcopy(data)), data):
            if _loads_as(candidate, loaded):
                return candidate
    return loaded.resolved()


def _drop_whole_graph_attributes(topology: dict[str, Any]) -> None:
    """Keep them out of a project that has no condition to read them."""
    attributes = topology.get("attributes", {})
    if attributes.pop("graph", None) and not any(attributes.values()):
        del topology["attributes"]


def _shorten(data: dict[str, Any]) -> dict[str, Any]:
    """Return the sections of a call as a person would write them."""
    mechanism = data.get("mechanism", {})
    has_function = mechanism.get("native") and "function" in mechanism
    if has_function and data.get("synchrony", {}).pop("exact", None):
        implied = ("name", "function", "native")
        kept = {key: x for key, x in mechanism.items() if key not in implied and x != {}}
        data["mechanism"] = {"agent": mechanism["function"], **kept}
    topology = data["topology"]
    nodes = dict(topology.get("native_nodes", ()))
    is_listed = all(agent == str(node) for agent, node in nodes.items())
    if nodes and is_listed:
        del topology["native_nodes"]
        topology["nodes"] = list(nodes.values())
        topology["edges"] = [[nodes.get(a, a), nodes.get(b, b), *rest] for a, b, *rest in topology["edges"]]
    return {name: section for name, section in data.items() if section != {}}


def _loads_as(sections: dict[str, Any], loaded: LoadedScenario) -> bool:
    """Return whether some sections mean a scenario, without a file other than its arrays."""
    import_path = sys.path.copy()
    with tempfile.TemporaryDirectory() as folder:
        save_input_arrays(loaded, Path(folder))
        file = Path(folder, "scenario.json")
        try:
            file.write_text(json.dumps(sections))
            other = load_scenario(file)
            return other._data_digests.keys() <= other.array_files.keys() and _dump(other) == _dump(loaded)
        except ScenarioError, TypeError:  # a date of TOML is no JSON
            return False
        finally:
            sys.path[:] = import_path


def _dump(loaded: LoadedScenario) -> str:
    """Return a scenario as text, in which the order of keys and the types of numbers count."""
    return json.dumps(loaded.resolved())


def describe_arrows(loaded: LoadedScenario) -> str | None:
    """Return what an edge in the scenario's file means, if it has a direction."""
    return "An edge [i, j] is the arrow i -> j: i sends to j." if loaded.directed else None


def format_scenario(data: dict[str, Any], arrows: str | None) -> tuple[str, str]:
    """Return the scenario's file name and text. It is JSON only if TOML cannot say it, as for None."""
    lines = [_HEADER]
    tables = {name: section for name, section in data.items() if isinstance(section, dict)}
    for key, value in data.items():
        if key not in tables:
            lines += format_entry(format_key(key), value)
    for name, section in tables.items():
        lines += ["", f"[{name}]"]
        for key, value in section.items():
            if (name, key) == ("topology", "edges") and arrows:
                lines.append(f"# {arrows}")
            lines += format_entry(format_key(key), value)
    text = "\n".join(lines) + "\n"
    try:
        if tomllib.loads(text.encode().decode()) == data:
            return "scenario.toml", text
    except tomllib.TOMLDecodeError, UnicodeError:
        pass
    text = json.dumps(data, indent=2)
    # Put each list of scalars on one line. No string holds a line end.
    return "scenario.json", re.sub(r"\[\n[^\[\]{}]*\n *\]", lambda x: re.sub(r"\n *", " ", x[0]), text) + "\n"
