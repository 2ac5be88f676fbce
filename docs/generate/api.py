"""Generate the pages of the Python reference, as directives for mkdocstrings."""

import ast
import inspect
import json
import pkgutil
from functools import partial
from typing import TYPE_CHECKING

from vicinal.interface import plugins

if TYPE_CHECKING:
    from collections.abc import Callable
    from types import ModuleType

# Page -> (title, introduction, entries). An entry names a module, class or function below `vicinal`.
# `package.*` stands for every name in the package's `__all__` that no entry lists by itself.
_PAGES = {
    "runner": (
        "Running from Python",
        "See [From Python](../guides/running.md#run-from-python) for examples.",
        """
        run runner.api.Options Result compose sweep plot plot_sweep open_run *
        runner.judge.facts.RunStatistics errors.Interrupted node.secret_values.SecretValues
        """,
    ),
    "topologies": (
        "Scenarios from Python",
        "See [Scenario files](../guides/scenarios.md) for the file format.",
        "topologies.* topologies.catalog topologies.faults.schedule",
    ),
    "mechanisms": (
        "Writing mechanisms",
        "Import these names from `vicinal.mechanisms`. See [the guide](../guides/adding-a-mechanism.md).",
        "mechanisms.*",
    ),
    "interface": (
        "Contracts and plugins",
        "Lower-level parts of the interface that [`vicinal.mechanisms`](mechanisms.md) does not export.",
        """
        interface.contract interface.game interface.reproduction
        interface.plugins mechanisms.game.play mechanisms.apex.generic.problem mechanisms.apex.bidding.*
        """,
    ),
    "bundled": (
        "Bundled mechanisms",
        "See [Which mechanism for my problem?](../mechanisms/which.md) for their guarantees.",
        "mechanisms.goods.* mechanisms.network.eta.safe_eta",
    ),
    "protocols": (
        "Protocols",
        "See [the guide](../index.md#a-first-algorithm). `shapes` is under [Mechanisms](mechanisms.md).",
        "node.protocol.* node.protocol.in_rounds node.protocol.lockstep node.protocol.block.vectorised",
    ),
    "agents": (
        "Async agents",
        "See [Test an async protocol](../guides/async-agents.md).",
        "explore search Simulation Failure connect agents.*",
    ),
    "consensus": (
        "Consensus primitives",
        "See [Consensus](../mechanisms/consensus.md) to choose one.",
        """
        node.consensus.extremes node.consensus.flooding node.consensus.sealed node.consensus.survey
        node.consensus.spanning_tree node.consensus.ratio node.consensus.metropolis
        node.consensus.flow node.consensus.trimmed node.consensus.counters node.consensus.windows
        averages.*
        """,
    ),
    "learning": (
        "Learning and utilities",
        "See [Learning](../mechanisms/goods.md) and [Utilities](../guides/utilities.md).",
        """
        interface.learning.* interface.learning.dynamics node.utilities.* node.utilities.utility
        node.utilities.quadratic node.utilities.log_cosh node.utilities.custom
        """,
    ),
    "testing": (
        "Testing",
        "See [Mechanisms](../guides/adding-a-mechanism.md) and [Protocols](../index.md#test-it).",
        """
        mechanisms.testing.* mechanisms.testing.problems mechanisms.testing.samples
        runner.testing.assert_same_in_all_modes runner.pytest_plugin.embedded_broker
        """,
    ),
}

# Module or class -> its members that the reference leaves out, although other modules of vicinal use them.
_INTERNAL = {
    "Result": "made of_play",
    "interface.plugins": """
        find_registered_base find_slow_import load_decision_builder names_async_agents
        reproduction reproductions section_models
        """,
    "node.consensus.counters": "is_counter_message",
    "node.consensus.flow": "is_flow_message",
    "node.consensus.metropolis": "is_degree next_chebyshev_weight squared_eigenvalue_bound",
    "node.consensus.ratio": "is_running_sums_message",
    "node.consensus.sealed": "derive_secret",
    "node.consensus.spanning_tree": "SubtreeSummary add_exactly partial_sums_shape require_parent_listens",
    "node.consensus.spanning_tree.ConvergecastResult": "pack unpack",
    "node.consensus.trimmed": "drop_extreme_values verify_minimum_degree",
    "node.consensus.windows": "is_range_message widen",
    "node.protocol.lockstep": "Heard Say",
    "topologies.LoadedScenario": "explicit_sections",
}


def _expand(entry: str) -> list[str]:
    """Return the full dotted paths that an entry of ``_PAGES`` stands for."""
    package, _, name = f"vicinal.{entry}".rpartition(".")
    if name != "*":
        return [f"{package}.{name}"]
    names = pkgutil.resolve_name(package).__all__
    return [f"{package}.{name}" for name in sorted(names, key=str.isupper)]


def _exported_paths() -> dict[int, str]:
    """Map the id of each exported object to the first of its paths in the reference."""
    entries = [entry for page in _PAGES.values() for entry in page[2].split() if entry.endswith("*")]
    paths = [path for entry in entries for path in _expand(entry)]
    return {id(pkgutil.resolve_name(path)): path for path in reversed(paths)}


def _list_definitions(module: ModuleType) -> list[str]:
    """Return the names of the public classes and functions that a module defines, in their order."""
    statements = ast.parse(inspect.getsource(module)).body
    names = [node.name for node in statements if isinstance(node, ast.ClassDef | ast.FunctionDef)]
    return [name for name in names if not name.startswith("_")]


def _format_directive(path: str, **options: object) -> str:
    lines = [f"      {name}: {json.dumps(value)}" for name, value in options.items()]
    return "\n".join([f"::: {path}", "    options:", *lines])


def _directive(path: str, exported: dict[int, str]) -> str:
    """Return the Markdown for one path. An object with several paths is documented under the first."""
    target = pkgutil.resolve_name(path)
    first = exported.get(id(target), path)
    if first != path:
        return f"## `{path}`\n\nSee [`{first}`][{first}]."
    inside = [names for owner, names in _INTERNAL.items() if f"vicinal.{owner}.".startswith(f"{path}.")]
    internal = " ".join(inside).split()
    filters = ["!^_[^_]", *(f"!^{name}$" for name in internal)]
    if not inspect.ismodule(target) or id(target) in exported:
        return _format_directive(path, filters=filters, show_if_no_docstring=not inspect.isclass(target))
    public = [name for name in _list_definitions(target) if name not in internal]
    remaining = [name for name in public if id(getattr(target, name)) not in exported]
    if remaining == public:
        return _format_directive(path, filters=filters)
    return _format_directive(path, members=remaining) if remaining else ""


def _bundled_classes() -> list[str]:
    """Return the public paths of the classes of all bundled mechanisms and environments."""
    mechanisms = {place.name.replace(":", ".") for _, place in plugins._bundled_locations("mechanisms")}
    environments = {place.name.partition(":")[2] for _, place in plugins._bundled_locations("environments")}
    return sorted(mechanisms) + [f"vicinal.mechanisms.environments.{name}" for name in sorted(environments)]


def _list_page_paths(name: str) -> list[str]:
    """Return the dotted paths that a page documents, in its order."""
    others = [page for other, page in _PAGES.items() if other != name]
    elsewhere = {f"vicinal.{entry}" for page in others for entry in page[2].split()}
    paths = [path for entry in _PAGES[name][2].split() for path in _expand(entry)]
    return [path for path in dict.fromkeys(paths) if path not in elsewhere]


def list_paths() -> list[str]:
    """Return the dotted paths of all entries of the reference, and of the members that it leaves out."""
    shown = [path for name in _PAGES for path in _list_page_paths(name)]
    left_out = [f"vicinal.{owner}.{name}" for owner, names in _INTERNAL.items() for name in names.split()]
    return [*_bundled_classes(), *shown, *left_out]


def _page(name: str) -> str:
    title, introduction, _ = _PAGES[name]
    exported = _exported_paths()
    # The methods of these classes only override hooks, which their base classes describe.
    classes = _bundled_classes() if name == "bundled" else []
    directives = [_format_directive(path, members=False) for path in classes]
    directives += [_directive(path, exported) for path in _list_page_paths(name)]
    return "\n\n".join([f"# {title}", introduction, *directives]) + "\n"


PAGES: dict[str, Callable[[], str]] = {f"reference/{name}.md": partial(_page, name) for name in _PAGES}
