"""Draw study.png, the figure of the example in docs/operation/standing.md.

python docs/pictures/study.py
"""

import shutil
import sys
import tempfile
from pathlib import Path

from vicinal._cli import entry_point

HERE = Path(__file__).resolve().parent
EXAMPLE = HERE.parent / "examples" / "garage"


def main() -> int:
    """Run the study, copy its figure, and return the command's exit code."""
    with tempfile.TemporaryDirectory() as scratch:
        out = Path(scratch) / "day"
        files = [str(EXAMPLE / "garage.toml"), "--inputs", str(EXAMPLE / "day.csv"), "--out", str(out)]
        times = ["--set", "inputs.date=2027-01-05", "--set", "inputs.timezone=Europe/Berlin"]
        code = entry_point.main(["run", *files, *times, "--virtual"])
        shutil.copyfile(out / "study.png", HERE / "study.png")
    return code


if __name__ == "__main__":
    sys.exit(main())
