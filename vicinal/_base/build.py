"""The build id, which distinguishes installations that have the same version number but different code."""

import functools
import hashlib
from pathlib import Path


@functools.cache
def build_id() -> str:
    """Return the build id of this installation. A checkout and the wheel built from it have the same id."""
    return hash_sources(Path(__file__).parents[1])


def hash_sources(package: Path) -> str:
    """Return a short hash of the names and contents of the modules in a ``vicinal`` package directory."""
    files = list(package.glob("*.py"))
    # Searching the whole package at once would skip the subpackages that a checkout has as links.
    for folder in package.iterdir():
        if folder.is_dir():
            files += folder.rglob("*.py")
    digest = hashlib.sha256()
    for name in sorted(file.relative_to(package).as_posix() for file in files):
        # Skip hidden files, such as editors' backups and locks.
        if "/." not in f"/{name}":
            # Normalise line endings, because Git may convert them on Windows.
            digest.update(
                name.encode() + b"\0" + (package / name).read_bytes().replace(b"\r\n", b"\n") + b"\0"
            )
    return digest.hexdigest()[:12]


def describe_build_mismatch(expected: object) -> str | None:
    """Return an error message if a configuration was written by a different build of vicinal, and None
    otherwise.

    ``expected`` is the build id in the configuration. A machine's agents have None there, because their
    folder is checked as a whole.
    """
    if expected is None or expected == build_id():
        return None
    return (
        f"this is build {build_id()} of vicinal, but build {expected} wrote the configuration; build the "
        "images (`make images`) and generate the project from the same source, or generate it with "
        "--with-dockerfile"
    )
