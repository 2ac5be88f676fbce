"""Advise on a file that an agent misses because it does not run in the user's folder."""

import os
import re
from pathlib import Path

# It is set in a container, a worker and on another machine, and so in the processes that these start.
_ELSEWHERE_VARIABLE = "VICINAL_ELSEWHERE"


def note_running_elsewhere() -> None:
    """Note that this process has only the files which a scenario brings along."""
    os.environ[_ELSEWHERE_VARIABLE] = "1"


def format_relative_path_advice(error: BaseException) -> str:
    """Return advice if an error may be due to the working directory of the agent's process, or else ""."""
    if not (isinstance(error, OSError) and _ELSEWHERE_VARIABLE in os.environ):
        return ""
    if names := [name for name in (error.filename, error.filename2) if isinstance(name, str | bytes | Path)]:
        may_be_relative = not all(map(os.path.isabs, names))
    elif quoted := re.search(r"(?:directory:|name =) '([^']+)'", str(error)):  # pandas and h5py
        may_be_relative = not os.path.isabs(quoted[1])
    else:  # NumPy names the file only in the error's text
        may_be_relative = isinstance(error, FileNotFoundError) and not str(error).startswith("/")
    if not may_be_relative:
        return ""
    return (
        "; the agent does not run in your folder, so list a file that it reads in the scenario's `include`, "
        "and open it as Path(__file__).parent / ..."
    )
