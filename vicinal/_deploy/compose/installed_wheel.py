"""Pack vicinal and pure packages into wheels from their installed files, so that an image gets the same code.

Nothing tells from which index a package came, and on another its name may be someone else's. The URL that it
was installed from may hold a password, so a wheel takes of the metadata only what the original had.
"""

import base64
import csv
import hashlib
import importlib.util
import io
import json
import os
import re
import sys
import sysconfig
import zipfile
from collections.abc import Collection
from importlib.metadata import Distribution, PackagePath, distribution
from pathlib import Path

_PACKAGE = Path(__file__).parents[2]
# The kinds of file that vicinal consists of. An editable installation is a checkout, in which other files,
# such as the secrets of a project, may lie among them.
_SUFFIXES = frozenset((".py", ".typed", ".toml", ".txt", ".sh", ".html", ".css", ".js", ".ts", ".svg"))
_NAMES_WITHOUT_SUFFIX = frozenset(("Dockerfile",))
_WHEEL_METADATA = b"Wheel-Version: 1.0\nGenerator: vicinal\nRoot-Is-Purelib: true\nTag: py3-none-any\n"

# The name of a copy has a build tag, which tells it from a wheel that the user has put beside it.
COPY_SUFFIX = "-0copy-py3-none-any.whl"
_LICENCE_NAMES = ("licen", "copying", "notice")
_COMPILED_SUFFIXES = (".so", ".pyd", ".dylib", ".dll")
_SOURCE_SUFFIXES = (".py", ".pyi", ".typed")
_URL_OF_REQUIREMENT = re.compile(r"^(Requires-Dist:[^@;\n]*)@ *\S+", re.MULTILINE)


def pack_installed_vicinal() -> tuple[str, bytes]:
    """Return the file name and the content of the wheel. The same installation gives the same bytes."""
    installed = distribution("vicinal")
    name = f"vicinal-{installed.version}"
    return f"{name}-py3-none-any.whl", _pack_wheel(name, installed, _read_package())


def is_editable(installed: Distribution) -> bool:
    """Return whether a package's installed files only point to its source."""
    origin = json.loads(installed.read_text("direct_url.json") or "{}")
    return bool(origin.get("dir_info", {}).get("editable"))


def can_be_copied(installed: Distribution) -> bool:
    """Return whether a package's files are known, and work on any system."""
    if is_editable(installed):
        # Only a build could tell its data from private files that lie beside the source.
        files = _list_editable_files(installed).values()
        return bool(files) and all(file.suffix in _SOURCE_SUFFIXES for file in files)
    if installed.read_text("RECORD") is None:
        return False
    if tags := re.findall(r"^Tag: *(\S+)", installed.read_text("WHEEL") or "", re.MULTILINE):
        return all(tag.endswith("-none-any") for tag in tags)
    return not any(path.suffix in _COMPILED_SUFFIXES for path in installed.files or ())


def pack_installed_package(installed: Distribution) -> tuple[str, bytes]:
    """Do as ``pack_installed_vicinal`` for a pure package."""
    name = f"{re.sub(r'[-_.]+', '_', installed.name).lower()}-{installed.version.replace('-', '_')}"
    if is_editable(installed):
        source = {place: file.read_bytes() for place, file in _list_editable_files(installed).items()}
        return f"{name}{COPY_SUFFIX}", _pack_wheel(name, installed, source)
    places = {path: _place_in_wheel(path, name) for path in sorted(installed.files or ())}
    files = {place: path.read_binary() for path, place in places.items() if place}
    programs = {
        place for path, place in places.items() if place and os.stat(str(path.locate())).st_mode & 0o100
    }
    return f"{name}{COPY_SUFFIX}", _pack_wheel(name, installed, files, programs)


def _list_editable_files(installed: Distribution) -> dict[str, Path]:
    """Return the visible files of an editable package by their names in a wheel, or none if it is lost."""
    tops = (installed.read_text("top_level.txt") or re.sub(r"[-_.]+", "_", installed.name).lower()).split()
    files = {}
    for top in filter(str.isidentifier, tops):
        spec = importlib.util.find_spec(top)
        if spec is None or spec.origin is None:  # other packages may share a namespace
            return {}
        start = Path(spec.origin).parent if spec.submodule_search_locations else Path(spec.origin)
        for file in sorted(start.rglob("*")) or [start]:
            place = file.relative_to(start.parent)
            if file.is_file() and not any(part.startswith((".", "__pycache__")) for part in place.parts):
                files["/".join([top, *place.parts[1:]]) if start.is_dir() else file.name] = file
    return files


def _place_in_wheel(path: PackagePath, name: str) -> str | None:
    """Return an installed file's name in its package's wheel, or None if an installer has made it."""
    if "__pycache__" in path.parts or path.parts[0].endswith(".dist-info"):
        return None
    if path.parts[0] != ".." and not path.is_absolute():
        return path.as_posix()
    file, prefix = Path(str(path.locate())).resolve(), Path(sys.prefix).resolve()
    if file.parent == Path(sysconfig.get_path("scripts")).resolve() or not file.is_relative_to(prefix):
        return None
    return f"{name}.data/data/{file.relative_to(prefix).as_posix()}"


def _pack_wheel(
    name: str, installed: Distribution, package: dict[str, bytes], programs: Collection[str] = ()
) -> bytes:
    """Return a wheel of these files and a package's metadata. ``programs`` names the executable files."""
    files = package | {
        f"{name}.dist-info/{file}": content for file, content in _read_metadata(installed).items()
    }
    record = f"{name}.dist-info/RECORD"
    files[record] = _list_hashes(files, record)
    wheel = io.BytesIO()
    with zipfile.ZipFile(wheel, "w") as archive:
        for file, content in files.items():
            entry = zipfile.ZipInfo(file)  # its date is fixed
            entry.external_attr = (0o100755 if file in programs else 0o644) << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return wheel.getvalue()


def _read_package() -> dict[str, bytes]:
    files = {}
    # In a checkout, the subpackages are symbolic links.
    for folder, subfolders, names in os.walk(_PACKAGE, followlinks=True):
        subfolders[:] = [name for name in subfolders if _is_package_folder(Path(folder, name))]
        for path in (Path(folder, name) for name in names if not name.startswith(".")):
            if path.suffix in _SUFFIXES or path.name in _NAMES_WITHOUT_SUFFIX:
                files[f"vicinal/{path.relative_to(_PACKAGE).as_posix()}"] = path.read_bytes()
    return dict(sorted(files.items()))


def _is_package_folder(folder: Path) -> bool:
    is_project = (folder / "compose.yaml").exists()
    is_hidden = folder.name.startswith(".") or folder.name == "__pycache__"
    return not (is_project or is_hidden)


def _read_metadata(installed: Distribution) -> dict[str, bytes]:
    """Return the files of the ``.dist-info`` folder, without those that an installer has added."""
    files = {
        "METADATA": _URL_OF_REQUIREMENT.sub(r"\1", installed.read_text("METADATA") or "").encode(),
        "entry_points.txt": (installed.read_text("entry_points.txt") or "").encode(),
    }
    for path in sorted(installed.files or ()):
        if path.parts[0].endswith(".dist-info") and path.parts[1].lower().startswith(_LICENCE_NAMES):
            files["/".join(path.parts[1:])] = path.read_binary()
    return files | {"WHEEL": _WHEEL_METADATA}


def _list_hashes(files: dict[str, bytes], record: str) -> bytes:
    """Return the content of the file ``record``, which lists every file of the wheel, including itself."""
    text = io.StringIO()
    rows = csv.writer(text, lineterminator="\n")
    for name, content in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
        rows.writerow((name, f"sha256={digest}", len(content)))
    rows.writerow((record, "", ""))
    return text.getvalue().encode()
