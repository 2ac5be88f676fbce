"""Write a network's backbone and flows as tables, if a user has given a graph, a frame or a path instead."""

from collections.abc import Sequence
from pathlib import PurePath
from typing import Any

import networkx as nx

# The key under which ``environment.flows`` holds the rows of a frame. A flow of this name has a dict there.
ROWS = "rows"


def open_network_tables(data: dict[str, Any], keys: Sequence[str], value: object) -> None:
    """Prepare the override of a key within ``environment.backbone`` or ``environment.flows``."""
    section = data.get("environment")
    if len(keys) < 3 or keys[0] != "environment" or not isinstance(section, dict) or keys[1] not in section:
        return
    if keys[1] == "backbone":
        section["backbone"] = wrap_backbone(section["backbone"])
    elif keys[1] == "flows":
        section["flows"] = flows = wrap_flows(section["flows"])
        names_file = list(keys[2:]) == ["file"] and isinstance(value, str | PurePath)
        if names_file and isinstance(flows, dict) and not isinstance(flows.get("file"), str):
            flows.clear()  # the file replaces the listed flows


def wrap_backbone(backbone: Any) -> Any:
    """Return ``environment.backbone`` as a table."""
    if isinstance(backbone, nx.Graph) or _has_rows(backbone):
        return {"edges": backbone}
    return _wrap_path(backbone)


def wrap_flows(flows: Any) -> Any:
    """Return ``environment.flows`` as a table that lists the flows, or has the key ``file`` or ``ROWS``."""
    return {ROWS: flows} if _has_rows(flows) else _wrap_path(flows)


def _has_rows(value: Any) -> bool:
    return isinstance(value, list) or hasattr(value, "columns") or hasattr(value, "__arrow_c_stream__")


def _wrap_path(value: Any) -> Any:
    if isinstance(value, str | PurePath):
        return {"file": str(value)}
    if isinstance(value, dict) and isinstance(value.get("file"), PurePath):
        return value | {"file": str(value["file"])}
    return value


def without_backbone_positions(sections: dict[str, Any]) -> dict[str, Any]:
    """Return a scenario's sections without ``environment.backbone.pos``, which only a drawing reads."""
    environment = sections.get("environment")
    if not isinstance(environment, dict) or environment.get("kind") != "network":
        return sections
    if not isinstance(backbone := environment.get("backbone"), dict):
        return sections
    backbone = {key: value for key, value in backbone.items() if key != "pos"}
    return sections | {"environment": environment | {"backbone": backbone}}
