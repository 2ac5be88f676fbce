"""Read the user's requirements file for the images of a Compose project.

pip interprets the file during the build. This module only removes vicinal itself, which ``pip freeze``
lists, and refuses what a build cannot reach.
"""

import re
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from vicinal._base.spelling import choose_spelling
from vicinal.errors import UserError
from vicinal.topologies._files.text_decoding import decode_text

if TYPE_CHECKING:
    from pathlib import Path

_COMMENT = re.compile(r"(^|\s)#.*")
_NAMES_VICINAL = re.compile(
    r"""^vicinal(?![\w.-])            # by name, with or without a version or a URL
    | [#&]egg=vicinal(?![\w.-])       # an editable installation from a repository
    | /vicinal(\.git)?/?([@#\[\s]|$)  # a repository or a checkout
    | (^|/)vicinal-\d[^/\s]*\.(whl|tar\.gz)""",
    re.IGNORECASE | re.VERBOSE,
)
_INCLUDES_FILE = re.compile(r"(-r|--requirement|-c|--constraint)")
_EDITABLE = re.compile(r"(-e|--editable)")
_LOCAL_PATH = re.compile(
    r"^((-f|--find-links)[\s=]*)?([./\\~]|[A-Za-z]:[\\/])|\bfile:|^[^:\s]+\.(whl|zip|tar\.gz)$"
)


def read_requirements(path: Path, warn: Callable[[str], None]) -> str:
    """Return the requirements for the images, one on each line.

    Raises:
        UserError: if the file cannot be read, or a line refers to something on this machine.
    """
    if path.suffix in (".toml", ".yml", ".yaml", ".lock"):
        raise UserError(f"--requirements {path}: expected pip's format, with one package on each line")
    kept = []
    for number, line in _read_logical_lines(path):
        where = f"{choose_spelling(command='--requirements', python='requirements in')} {path}, line {number}"
        # The messages do not quote the line, because a URL may hold a password.
        if _NAMES_VICINAL.search(line) and not line.startswith("--"):
            warn(f"{where}: vicinal is left out, because the images get a copy of the installed one")
        elif _INCLUDES_FILE.match(line):
            raise UserError(f"{where}: includes another file; copy that file's lines into this one")
        elif _EDITABLE.match(line) or _LOCAL_PATH.search(line):
            raise UserError(
                f"{where}: a local or editable package cannot be installed in the images; expected a "
                "package's name or an https URL. Modules beside the scenario need no line"
            )
        else:
            kept.append(f"{line}\n")
    return "".join(kept)


def _read_logical_lines(path: Path) -> Iterator[tuple[int, str]]:
    """Yield each requirement or option with the number of its first line. A backslash continues a line."""
    pieces: list[str] = []
    for number, line in enumerate([*_read_text(path).splitlines(), ""], start=1):
        piece = _COMMENT.sub("", line).strip()
        pieces.append(piece.removesuffix("\\").strip())
        if not piece.endswith("\\"):
            if joined := " ".join(pieces).strip():
                yield number - len(pieces) + 1, joined
            pieces = []


def _read_text(path: Path) -> str:
    try:
        data = path.read_bytes()
    except OSError as error:
        raise UserError(f"--requirements {path}: {error.strerror}; expected a requirements file") from None
    # `pip freeze > FILE` writes UTF-16 in Windows PowerShell. Only comments have characters outside ASCII, so
    # a code page does not matter.
    return decode_text(data, errors="replace")
