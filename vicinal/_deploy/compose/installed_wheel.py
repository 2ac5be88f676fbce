"""Pack the running installation of vicinal into a wheel, so that an image gets exactly the same code.

vicinal is on no package index, and the URL that it was installed from may hold a password. The wheel
therefore takes the installed files, and of the metadata only what the original wheel had.
"""

import base64
import csv
import hashlib
import io
import os
import zipfile
from importlib.metadata import distribution
from pathlib import Path

_PACKAGE = Path(__file__).parents[2]
# The kinds of file that vicinal consists of. An editable installation is a checkout, in which other files,
# such as the secrets of a project, may lie among them.
_SUFFIXES = frozenset((".py", ".typed", ".toml", ".txt", ".sh", ".html", ".css", ".js", ".ts", ".svg"))
_NAMES_WITHOUT_SUFFIX = frozenset(("Dockerfile",))
_WHEEL_METADATA = b"Wheel-Version: 1.0\nGenerator: vicinal\nRoot-Is-Purelib: true\nTag: py3-none-any\n"


def pack_installed_vicinal() -> tuple[str, bytes]:
    """Return the file name and the content of the wheel. The same installation gives the same bytes."""
    name = f"vicinal-{distribution('vicinal').version}"
    files = _read_package()
    files |= {f"{name}.dist-info/{file}": content for file, content in _read_metadata().items()}
    record = f"{name}.dist-info/RECORD"
    files[record] = _list_hashes(files, record)
    wheel = io.BytesIO()
    with zipfile.ZipFile(wheel, "w") as archive:
        for file, content in files.items():
            entry = zipfile.ZipInfo(file)  # its date is fixed
            entry.external_attr = 0o644 << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return f"{name}-py3-none-any.whl", wheel.getvalue()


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


def _read_metadata() -> dict[str, bytes]:
    """Return the files of the ``.dist-info`` folder, without those that an installer has added."""
    installed = distribution("vicinal")
    files = {name: (installed.read_text(name) or "").encode() for name in ("METADATA", "entry_points.txt")}
    for path in sorted(installed.files or ()):
        if path.parts[0].endswith(".dist-info") and path.parts[1] == "licenses":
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
