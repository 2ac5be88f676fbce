"""Shell commands that install missing packages, for use in error messages.

They name the running interpreter and the packages themselves. vicinal is not on PyPI, so asking another
environment's pip for an extra of vicinal would fail, or fetch an unrelated project.
"""

import json
import os
import shlex
import shutil
import sys
from importlib.util import find_spec

# The packages of the extras that users install, as in pyproject.toml.
EXTRA_REQUIREMENTS = {
    "plot": ("matplotlib>=3.10.7",),
    "compose": ("cryptography>=46", "packaging>=25", "pyyaml>=6.0.3"),
    "check": ("cvxpy>=1.8", "clarabel>=0.11"),
    "convex": ("clarabel>=0.11", "scipy>=1.16.1"),
    "page": ("starlette>=0.49", "uvicorn>=0.38"),
    "taxes": ("scipy>=1.16.1",),
    "feeder": ("simbench>=1.6",),
    "dask": ("distributed>=2027.1", "cryptography>=46"),
    "privacy": ("cryptography>=46",),
    "xlsx": ("openpyxl>=3.1",),
    "ocpp": ("ocpp>=2.1", "websockets>=15"),
    "programs": ("greenlet>=3.3", "time-machine>=2.19"),
    "fast": ("uvloop>=0.22.1",),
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


def can_install_cvxpy() -> bool:
    """Return whether this Python can have cvxpy. It needs osqp, which has no build for Python 3.15."""
    return sys.version_info < (3, 15)


def advise_installing_cvxpy() -> str:
    """Say how to get the extra ``check``."""
    if can_install_cvxpy():
        return install_extra_command("check")
    python = "py -3.14" if os.name == "nt" else "python3.14"
    programs = os.path.join("check-env", "Scripts" if os.name == "nt" else "bin", "")
    return (
        f"cvxpy needs Python 3.14, so use {programs}vicinal after: {python} -m venv check-env && "
        f"{programs}pip install {_quote(f'vicinal[check] @ {_find_own_address()}')}"
    )


def _find_own_address() -> str:
    """Return the URL of the folder, wheel or repository from which this vicinal was installed."""
    from importlib import metadata  # slow to import, and needed only for this advice

    records = (each.read_text("direct_url.json") for each in metadata.distributions(name="vicinal"))
    origin = json.loads(next(filter(None, records), "{}"))
    if repository := origin.get("vcs_info"):
        return f"{repository['vcs']}+{origin['url']}@{repository['commit_id']}"
    return str(origin.get("url", "file:///PATH/OF/YOUR/CLONE"))


def _quote(word: str) -> str:
    if os.name == "nt":
        return f'"{word}"' if any(character in word for character in " <>&") else word
    return shlex.quote(word)
