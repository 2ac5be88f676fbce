"""The folder from which a Compose project builds its own images, without a checkout of vicinal.

Docker sends the whole folder to its engine. It is therefore separate from the project's secrets and runs.
"""

import hashlib
import os
import re
import shutil
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from importlib.metadata import version
from pathlib import Path

from vicinal._deploy.compose.installed_wheel import pack_installed_vicinal
from vicinal._deploy.project_writer import (
    foreign_file_error,
    is_generated_file,
    list_files,
    read_variable,
    sets_variable,
)

CONTEXT_FOLDER = "build-context"  # play.sh knows this name too
DOCKERFILE = "Dockerfile"
_SHIPPED_FILES = (DOCKERFILE, "constraints.txt", "requirements-agent.txt")
_BASE_VARIABLE = "VICINAL_PYTHON_IMAGE"
# The Dockerfile installs only wheels, and the pinned contourpy has none for a later Python.
_NEWEST_PYTHON = (3, 14)
_GENERATED_FILES = (*_SHIPPED_FILES, "requirements.txt", "vicinal-version.txt", "vicinal*.whl")


@dataclass(frozen=True, slots=True)
class BuildContext:
    """The files from which the images are built, by name, and the image that replaces their pinned base."""

    files: Mapping[str, bytes]
    base_image: str | None = None

    @classmethod
    def collect(cls, requirements: str) -> BuildContext:
        """Return the context for the installed vicinal and the user's requirements."""
        # Read them as text, because Git may have given them Windows' line ends.
        shipped = Path(__file__).with_name("image")
        files = {name: (shipped / name).read_text("utf-8").encode() for name in _SHIPPED_FILES}
        wheel_name, wheel = pack_installed_vicinal()
        files[wheel_name] = wheel
        files["vicinal-version.txt"] = f"vicinal=={version('vicinal')}\n".encode()
        files["requirements.txt"] = requirements.encode()
        return cls(files)

    @property
    def digest(self) -> str:
        """A short hash of the files and the base image, for the images' tag.

        Compose builds only images that are missing, so other code or packages need another tag.
        """
        digests = (hashlib.sha256(content).digest() for _, content in sorted(self.files.items()))
        return hashlib.sha256(b"".join(digests) + (self.base_image or "").encode()).hexdigest()[:12]

    def list_missing_variables(self, project: Path) -> dict[str, str]:
        """Return the variables to add to the project's ``.env``."""
        if self.base_image is None or sets_variable(project / ".env", _BASE_VARIABLE):
            return {}
        return {_BASE_VARIABLE: self.base_image}

    def with_base_in_dockerfile(self) -> BuildContext:
        """Return the context whose Dockerfile names the base image, because a clone lacks ``.env``."""
        if self.base_image is None:
            return self
        line = f"ARG {_BASE_VARIABLE}={self.base_image}"
        dockerfile = re.sub(f"ARG {_BASE_VARIABLE}=.*", lambda _: line, self.files[DOCKERFILE].decode())
        return replace(self, files={**self.files, DOCKERFILE: dockerfile.encode()})

    def with_running_python(self, project: Path, warn: Callable[[str], None]) -> BuildContext:
        """Return the context whose images have this version of Python, unless the user has chosen their base.
        Warn if they cannot have it.
        """
        if os.environ.get(_BASE_VARIABLE):
            return self
        if chosen := read_variable(project / ".env", _BASE_VARIABLE):
            return replace(self, base_image=chosen)
        dockerfile = self.files[DOCKERFILE].decode()
        (in_images,) = re.findall(rf"ARG {_BASE_VARIABLE}=python:(\d+\.\d+)", dockerfile)
        running = "{}.{}".format(*sys.version_info)
        if sys.version_info[:2] > _NEWEST_PYTHON:
            warn(
                f"the images will have Python {in_images}, but this is {running}, for which their pinned "
                f"packages lack wheels; your code must also run on {in_images}"
            )
            return self
        return self if in_images == running else replace(self, base_image=f"python:{running}-slim")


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


def has_context(project: Path) -> bool:
    """Return whether a project was generated to build its own images."""
    return _is_generated(project / CONTEXT_FOLDER)


def _is_generated(folder: Path) -> bool:
    return is_generated_file(folder / DOCKERFILE)
