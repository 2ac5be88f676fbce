"""Name the user's code that agents run. Runs without any need not load the rest of this folder."""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.node.protocol._user_code import is_bundled

if TYPE_CHECKING:
    from collections.abc import Iterable

    from vicinal.node.protocol import AgentConfig


def list_agent_code(configs: Iterable[AgentConfig]) -> list[str]:
    """Return ``module:name`` for each function or class of the user's that these agents run."""
    paths: list[object] = []
    for config in configs:
        if not paths:
            paths += [config.rules.get(key) for key in ("function", "class", "life")]
            learning = config.rules.get("learning")
            paths.append(learning.get("dynamics") if isinstance(learning, dict) else learning)
        if isinstance(config.private, dict) and config.private.get("family") == "custom":
            paths.append(config.private.get("class"))
    names = (path for path in paths if isinstance(path, str) and ":" in path and not is_bundled(path))
    return list(dict.fromkeys(names))
