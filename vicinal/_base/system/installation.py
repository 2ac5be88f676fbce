"""Shell commands that install missing packages, for use in error messages.

They name the running interpreter and the packages themselves. vicinal is not on PyPI, so asking another
environment's pip for an extra of vicinal would fail, or fetch an unrelated project.
"""

import os
import shlex
import shutil
import sys
from importlib.util import find_spec

# The packages of the extras that users install, as in pyproject.toml.
EXTRA_REQUIREMENTS = {
    "plot": ("matplotlib>=3.8",),
    "compose": ("cryptography>=42", "pyyaml>=6.0.1"),
    "check": ("cvxpy>=1.5", "clarabel>=0.11"),
    "convex": ("clarabel>=0.10", "scipy>=1.11"),
    "page": ("starlette>=0.40", "uvicorn>=0.30"),
    "taxes": ("scipy>=1.11",),
    "feeder": ("simbench>=1.6",),
    "dask": ("distributed>=2024.8", "cryptography>=42"),
    "privacy": ("cryptography>=42",),
    "xlsx": ("openpyxl>=3.1",),
    "ocpp": ("ocpp>=2.1,<3", "websockets>=15"),
    "programs": ("greenlet>=3.1", "time-machine>=2.19"),
    "fast": ("uvloop>=0.19",),
}


def install_command(*arguments: str) -> str:
    """Return the command that runs ``pip install`` with these arguments for the running interpreter."""
    python, quoted_arguments = _quote(sys.executable), " ".join(map(_quote, arguments))
    if find_spec("pip") is not None:
        return f"{python} -m pip install {quoted_arguments}"
    if shutil.which("uv"):  # the environments that uv creates have no pip
        return f"uv pip install --python {python} {quoted_arguments}"
    return f"{python} -m ensurepip && {python} -m pip install {quoted_arguments}"


def install_extra_command(extra: str) -> str:
    """Return the command that installs the packages of one of vicinal's extras."""
    return install_command(*EXTRA_REQUIREMENTS[extra])


def _quote(word: str) -> str:
    if os.name == "nt":
        return f'"{word}"' if any(character in word for character in " <>&") else word
    return shlex.quote(word)
