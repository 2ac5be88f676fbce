"""Open an agent's crash-recovery storage. Saved state is reused only with the same run, rules and private
inputs.
"""

from __future__ import annotations

import hashlib
import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal.node._driver.store import DiskStore
from vicinal.node.protocol.imports import import_object

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig


def open_store(config: AgentConfig, directory: Path, *, sync: bool) -> DiskStore:
    """Return the on-disk crash-recovery storage for the agent with this configuration."""
    digest = hashlib.sha256(
        json.dumps([config.utility, config.hears, config.heard_by], sort_keys=True).encode()
    )
    if isinstance(config.utility, dict) and config.utility.get("family") == "custom":
        digest.update(_read_module_source(config.utility.get("class", "")))
    identity = f"{config.run}/{config.agent}/{config.digest()}"
    return DiskStore(directory, identity, sync=sync, inputs=digest.hexdigest())


def _read_module_source(name: str) -> bytes:
    """Return the contents of the module file named by ``module:Class``, or empty bytes if there is no such
    file.
    """
    try:
        import_object(name)
    except ValueError:
        # Ignore the failed import here. The protocol raises the same error later, with the agent's name.
        return b""
    path = Path(getattr(sys.modules[name.partition(":")[0]], "__file__", None) or "")
    return path.read_bytes() if path.is_file() else b""
