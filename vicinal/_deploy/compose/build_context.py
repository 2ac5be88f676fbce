"""The folder from which a Compose project builds its own images, without a checkout of vicinal.

Docker sends the whole folder to its engine. It is therefore separate from the project's secrets and runs.
"""

import hashlib
import re
import shutil
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from importlib.metadata import version
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.spelling import format_name_list
from vicinal._deploy.compose.installed_wheel import (
    COPY_SUFFIX,
    pack_installed_package,
    pack_installed_vicinal,
)
from vicinal._deploy.project_writer import (
    foreign_file_error,
    is_generated_file,
    list_files,
    read_variable,
)

if TYPE_CHECKING:
    from vicinal._deploy.compose.pins import ImagePackages

CONTEXT_FOLDER = "build-context"  # play.sh knows this name too
DOCKERFILE = "Dockerfile"
_SHIPPED_FILES = (DOCKERFILE, "constraints.txt", "requirements-agent.txt")
_BASE_VARIABLE = "VICINAL_PYTHON_IMAGE"
# An official image whose Python is older than 3.14, in which vicinal cannot be installed.
_TOO_OLD_BASE = re.compile(r"python:3\.(\d|1[0-3])\b")
_GENERATED_FILES = (
    *_SHIPPED_FILES,
    "requirements.txt",
    "vicinal-version.txt",
    "vicinal*.whl",
    f"*{COPY_SUFFIX}",
)


@dataclass(frozen=True, slots=True)
class BuildContext:
    """The files from which the images are built, by name."""

    files: Mapping[str, bytes]

    @classmethod
    def collect(cls, packages: ImagePackages, project: Path) -> BuildContext:
        """Return the context for this Python, the installed vicinal and the user's packages."""
        # Read them as text, because Git may have given them Windows' line ends.
        shipped = Path(__file__).with_name("image")
        files = {name: (shipped / name).read_text("utf-8").encode() for name in _SHIPPED_FILES}
        files[DOCKERFILE] = _set_base_image(files[DOCKERFILE].decode(), project).encode()
        wheel_name, wheel = pack_installed_vicinal()
        files[wheel_name] = wheel
        files["vicinal-version.txt"] = f"vicinal=={version('vicinal')}\n".encode()
        files.update(map(pack_installed_package, packages.copies))
        files["requirements.txt"] = "".join(f"{line}\n" for line in packages.requirements).encode()
        return cls(files)

    @property
    def digest(self) -> str:
        """A short hash of the files, for the images' tag.

        Compose builds only images that are missing, so other code or packages need another tag.
        """
        digests = (hashlib.sha256(content).digest() for _, content in sorted(self.files.items()))
        return hashlib.sha256(b"".join(digests)).hexdigest()[:12]


def _set_base_image(dockerfile: str, project: Path) -> str:
    """Return the Dockerfile with the base image that the project's ``.env`` chooses, or else with an image of
    this version of Python. The Dockerfile names it because a clone of the project lacks ``.env``.
    """
    chosen = read_variable(project / ".env", _BASE_VARIABLE)
    if not chosen or _TOO_OLD_BASE.match(chosen):
        running = "python:{}.{}".format(*sys.version_info)
        if f"ARG {_BASE_VARIABLE}={running}." in dockerfile:  # which is pinned by its digest
            return dockerfile
        chosen = f"{running}-slim"
    return re.sub(f"ARG {_BASE_VARIABLE}=.*", lambda _: f"ARG {_BASE_VARIABLE}={chosen}", dockerfile)


def drop_too_old_base(project: Path, warn: Callable[[str], None]) -> dict[str, None]:
    """Return the variables to remove from ``.env``: a base image that no build can use."""
    chosen = read_variable(project / ".env", _BASE_VARIABLE)
    if not chosen or not _TOO_OLD_BASE.match(chosen):
        return {}
    warn(f"{project / '.env'}: removed {_BASE_VARIABLE}={chosen}, because vicinal needs a newer Python")
    return {_BASE_VARIABLE: None}


def refuse_foreign_context(project: Path, context: BuildContext | None) -> None:
    """Raise ``UserError`` if ``replace_context`` would delete a file that vicinal did not generate."""
    folder = project / CONTEXT_FOLDER
    if _is_generated(folder):
        for name in sorted(list_files(folder)):
            if not any(fnmatchcase(name, pattern) for pattern in _GENERATED_FILES):
                raise foreign_file_error(folder / name, "compose")
    elif context is not None and folder.exists():
        raise foreign_file_error(folder, "compose")


def replace_context(project: Path, context: BuildContext | None) -> None:
    """Remove the context of an earlier generation of the project, and write the new one, if there is one."""
    folder = project / CONTEXT_FOLDER
    if _is_generated(folder):
        shutil.rmtree(folder)
    if context is not None:
        folder.mkdir()
        for name, content in context.files.items():
            (folder / name).write_bytes(content)


def describe_copies(project: Path) -> str:
    """Name the packages whose code a project holds."""
    wheels = sorted((project / CONTEXT_FOLDER).glob(f"*{COPY_SUFFIX}"))
    names = [wheel.name.partition("-")[0] for wheel in wheels]
    return f"copies of {format_name_list(['vicinal', *names])}" if names else "a copy of vicinal"


def has_context(project: Path) -> bool:
    """Return whether a project was generated to build its own images."""
    return _is_generated(project / CONTEXT_FOLDER)


def _is_generated(folder: Path) -> bool:
    return is_generated_file(folder / DOCKERFILE)
