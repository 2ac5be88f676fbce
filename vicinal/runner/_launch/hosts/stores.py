"""Temporary directories (stores) in which agents save their state for crash recovery."""

import shutil
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.system.scratch import get_scratch_parent
from vicinal.errors import UserError
from vicinal.node._driver.store import TEMPORARY_MARKER

if TYPE_CHECKING:
    from contextlib import AsyncExitStack

    from vicinal.topologies import LoadedScenario


def create_stores(stack: AsyncExitStack, loaded: LoadedScenario) -> dict[str, Path]:
    """Create one store per agent in a common temporary folder, which ``stack`` removes. Return the paths by
    agent, or {} if ``recovery.durable`` is "none".

    Stores are kept outside the run directory, because an agent that knew that path could read the files with
    all private utilities.
    """
    if loaded.spec.recovery.durable == "none":
        return {}
    try:
        folder = tempfile.mkdtemp(prefix="vicinal-store-", dir=get_scratch_parent())
        stack.callback(shutil.rmtree, folder, ignore_errors=True)
        Path(folder, TEMPORARY_MARKER).touch()
        return {agent: Path(tempfile.mkdtemp(dir=folder)) for agent in (*loaded.agents, *loaded._worlds)}
    except OSError as error:
        raise UserError(
            f"recovery.durable: no store can be made for the agents: {error.strerror or error}; "
            "expected a folder for temporary files (TMPDIR) that can be written"
        ) from None
