"""Load the scenario and parse the seeds that a user names, and report errors as ``UserError``."""

import os.path
import re
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal.errors import UserError

if TYPE_CHECKING:
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario


def load_user_scenario(
    source: str | Path, overrides: Sequence[str] = (), seed: int | None = None
) -> LoadedScenario:
    """Load a scenario with ``load_scenario``, but raise UserError instead of ScenarioError.

    Raises:
        UserError: with one line per error in the scenario.
    """
    from vicinal.topologies import ScenarioError, load_scenario

    try:
        return load_scenario(source, overrides, seed)
    except ScenarioError as error:
        if _is_network_file(source):
            raise UserError(
                f"{source}: has [decisions], so it is a standing network and not a scenario; study it with "
                "vicinal run --inputs TABLE --virtual, or set it up with vicinal network init"
            ) from None
        raise UserError(str(error)) from None


def _is_network_file(source: str | Path) -> bool:
    from vicinal.topologies import ScenarioError
    from vicinal.topologies.scenario import read_scenario_file

    try:
        return os.path.isfile(source) and "decisions" in read_scenario_file(Path(source))[1]
    except ScenarioError:
        return False


def parse_seed_range(text: str) -> range:
    """Parse an inclusive seed range ``A-B``, or a single seed ``A``.

    Raises:
        UserError: if the text is not a valid range.
    """
    match = re.fullmatch(r"(\d{1,18})(?:-(\d{1,18}))?", text)
    if match is None or (match[2] is not None and int(match[2]) < int(match[1])):
        raise UserError(f"--seeds {text}: expected A-B with 0 <= A <= B, or one seed")
    return range(int(match[1]), int(match[2] or match[1]) + 1)
