"""Write a generated project into a folder that may also hold files of the user.

A generated file says so in its first two lines, in every released version. Nothing else is replaced.
``.gitignore`` and ``.env`` are shared with the user, so only vicinal's lines are set in them.
"""

import codecs
import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from vicinal._base.spelling import spell_option
from vicinal._results.record.run_files.files import write_file_atomically
from vicinal.errors import UserError
from vicinal.topologies._files.text_decoding import decode_text

if TYPE_CHECKING:
    from pathlib import Path

_GENERATED_MARK = b"Written by `vicinal "
_MARKED_LINES = 2  # a script's mark follows its interpreter line


@dataclass(frozen=True, slots=True)
class ProjectFiles:
    """The files of a project that hold no secrets.

    Attributes:
        command: the subcommand of ``vicinal`` that generates them.
        texts: the files that belong to vicinal as a whole, by name. Scripts become executable.
        ignored: the patterns that ``.gitignore`` must have.
        variables: the values to set in ``.env``. None removes a variable.
        obsolete: names of files to remove, if an earlier generation wrote them.
    """

    command: str
    texts: Mapping[str, str]
    ignored: Sequence[str]
    variables: Mapping[str, str | None] = field(default_factory=dict)
    obsolete: Sequence[str] = ()

    def refuse_foreign_files(self, out: Path) -> None:
        """Raise ``UserError`` if writing to ``out`` would damage a file that vicinal did not generate."""
        if out.exists() and not out.is_dir():
            raise UserError(f"{out}: is not a directory; choose another {spell_option('out')}")
        for name in self.texts:
            if os.path.lexists(out / name) and not is_generated_file(out / name):
                raise foreign_file_error(out / name, self.command)
        _require_editable(out / ".gitignore")
        if self.variables:
            _require_editable(out / ".env")

    def write(self, out: Path) -> None:
        """Write the files into an existing folder that has passed ``refuse_foreign_files``.

        Raises:
            OSError: if a file cannot be written.
        """
        _add_missing_lines(out / ".gitignore", self.ignored)
        if self.variables:
            _set_variables(out / ".env", self.variables)
        for name in self.obsolete:
            if name not in self.texts and is_generated_file(out / name):
                (out / name).unlink()
        for name, text in self.texts.items():
            write_file_atomically(out / name, text.encode())
            if text.startswith("#!"):
                (out / name).chmod(0o755)


def foreign_file_error(path: Path, command: str) -> UserError:
    """Return the error for a file of the user that is in the place of a generated one."""
    return UserError(
        f"{path}: was not written by vicinal {command}; move it, or choose another {spell_option('out')}"
    )


def is_generated_file(path: Path) -> bool:
    """Return whether a file begins with the mark of ``vicinal compose`` or ``vicinal deploy``."""
    if not path.is_file():
        return False
    with path.open("rb") as file:
        return any(_GENERATED_MARK in file.readline() for _ in range(_MARKED_LINES))


def list_files(folder: Path) -> set[str]:
    """Return the relative paths of the files below a folder, except those that Python or macOS adds."""
    paths = (path.relative_to(folder) for path in folder.rglob("*") if not path.is_dir())
    return {path.as_posix() for path in paths if not {"__pycache__", ".DS_Store"} & set(path.parts)}


def read_variable(path: Path, name: str) -> str | None:
    """Return a variable's last value in a file such as ``.env``, without quotes or a comment, or None."""
    content = path.read_bytes() if os.path.isfile(path) and os.access(path, os.R_OK) else b""
    for line in reversed(_decode(content).split("\n")):
        if _assigns(line, name):
            _, value = re.split("[=:]", line, maxsplit=1)
            return re.sub(r"\s#.*", "", value).strip().strip("'\"")
    return None


def _decode(content: bytes) -> str:
    return decode_text(content, errors="replace")  # vicinal's own lines are ASCII


def _assigns(line: str, name: str) -> bool:
    return re.match(rf"\s*(export\s+)?{re.escape(name)}\s*[=:]", line) is not None


def _require_editable(path: Path) -> None:
    if path.is_dir():
        raise UserError(
            f"{path}: is a folder, where the project needs a file; choose another {spell_option('out')}"
        )
    if path.exists() and path.read_bytes().startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        raise UserError(f"{path}: is UTF-16, which neither Git nor Docker reads; save it as UTF-8")


def _add_missing_lines(path: Path, lines: Sequence[str]) -> None:
    content = path.read_bytes() if path.exists() else b""
    present = {line.rstrip() for line in _decode(content).split("\n")}
    missing = [line for line in lines if line not in present]
    if missing:
        write_file_atomically(path, _append_lines(content, missing))


def _set_variables(path: Path, variables: Mapping[str, str | None]) -> None:
    """Replace the lines that assign the variables, and keep every other byte."""
    content = path.read_bytes() if path.exists() else b""
    lines = content.splitlines(keepends=True)
    kept = b"".join(line for line in lines if not any(_assigns(_decode(line), name) for name in variables))
    added = [f"{name}={value}" for name, value in variables.items() if value is not None]
    write_file_atomically(path, _append_lines(kept, added))


def _append_lines(content: bytes, lines: Sequence[str]) -> bytes:
    """Return the content with further lines, which end as its own do."""
    ending = b"\r\n" if b"\r\n" in content else b"\n"
    if lines and content and not content.endswith(b"\n"):
        content += ending
    return content + b"".join(line.encode() + ending for line in lines)
