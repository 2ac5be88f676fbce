"""The example agents of the documentation, and the faults under which they are tested."""

import runpy
from pathlib import Path
from types import SimpleNamespace

FOLDER = Path(__file__).parents[2] / "docs" / "examples" / "agents"
counter, election, swim = (
    SimpleNamespace(**runpy.run_path(str(FOLDER / f"{name}.py"))) for name in ("counter", "election", "swim")
)
STORM = {
    "loss": 0.2,
    "duplicate": 0.1,
    "reorder": 0.1,
    "slow": {"1": 3},
    "storm": {"between": [0, 3], "crash": 3, "amnesia": 1, "partition": 1, "cut": 1, "pause": 1},
}
