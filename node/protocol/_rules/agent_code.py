"""Name the user's code that agents run. Runs without any need not load the rest of this folder."""

from collections.abc import Iterable, Mapping
from typing import Any

from vicinal.node._user_code.source_files import is_bundled
from vicinal.node.protocol._rules.world import find_world


def list_agent_code(rules: Mapping[str, Any], private_inputs: Iterable[object]) -> list[str]:
    """Return ``module:name`` for each function or class of the user's that agents run."""
    paths = [rules.get(key) for key in ("function", "class", "life", "contract")]
    paths.append(rules["world"] if find_world(rules) else None)
    learning = rules.get("learning")
    paths.append(learning.get("dynamics") if isinstance(learning, dict) else learning)
    tables = (private for private in private_inputs if isinstance(private, dict))
    paths += [table.get("class") for table in tables if table.get("family") == "custom"]
    names = (path for path in paths if isinstance(path, str) and ":" in path and not is_bundled(path))
    return list(dict.fromkeys(names))
