"""Remove this machine's folders from the reports on a page, so that it can be handed out."""

import os
import re
from collections.abc import Collection
from typing import Any

_ROOT = r"(?:/|[A-Za-z]:[\\/]|\\\\)"
_PATH = re.compile(
    # The file of a line of code. It may have any name, and be that of another machine.
    rf"(?<=\()(?P<code>{_ROOT}(?:(?! \({_ROOT}).)*?)(?=, line \d+\))"
    rf"|(?<=(?P<quote>['\"])){_ROOT}.*?(?=(?P=quote))"
    # A path may follow a sign, or be that of a URL without a host, as in file:///home.
    rf"|(?:(?<![^\s(\[{{<=,;:'\"`])(?!(?<=:)//)|(?<=://)|(?<=:///))(?P<unquoted>{_ROOT})"
)
_FOLDER = re.compile(r"[^/\\\n]*[/\\]")
_WORD = re.compile(rf"(?:(?![,;:]{_ROOT})\S)*")  # it ends before the next path of a list
_END_OF_NAME = re.compile(r"[.,;:'\")\]}]*(?!\S)")


def hide_folders(report: Any, nodes: Collection[object] = ()) -> Any:
    """Return a text, or JSON data with texts, in which only the name is left of each absolute path.

    A text such as ``/api/users`` is no path, unless this machine has the folder ``/api``. Nor is the name
    of one of the ``nodes``, such as ``/home/kitchen/lamp``.
    """
    if isinstance(report, str):
        return _hide_in_text(report, nodes)
    if isinstance(report, dict):
        return {key: hide_folders(part, nodes) for key, part in report.items()}
    if isinstance(report, list | tuple):
        return [hide_folders(part, nodes) for part in report]
    return report


def _hide_in_text(text: str, nodes: Collection[object]) -> str:
    position = 0
    while match := _PATH.search(text, position):
        start = match.start()
        end = _find_end_of_path(text, start) if match["unquoted"] else match.end()
        name = _shorten_path(text[start:end], is_code=bool(match["code"]))
        if name is None or _begins_with_node(text, start, nodes):
            position = start + 1  # a quoted sentence may have a path further on
        else:
            text = text[:start] + name + text[end:]
            position = start + len(name)
    return text


def _begins_with_node(text: str, start: int, nodes: Collection[object]) -> bool:
    """Return whether a node's name stands at this place, and is not just the start of a longer path."""
    ends = (start + len(name) for name in map(str, nodes) if text.startswith(name, start))
    return any(_END_OF_NAME.match(text, end) for end in ends)


def _find_end_of_path(text: str, start: int) -> int:
    """Return the end of a path without quotes. It has spaces only within the folders that exist."""
    end = start
    while (folder := _FOLDER.match(text, end)) and os.path.isdir(text[start : folder.end()]):
        end = folder.end()
    name = _WORD.match(text, end)
    return name.end() if name else end


def _shorten_path(path: str, *, is_code: bool) -> str | None:
    """Return what a page shows of a path, or None if it is none of this machine."""
    root, *names = re.split(r"[/\\]+", path.rstrip("/\\"))
    if is_code and names:
        return names[-1]
    if len(names) < 2 or not os.path.isdir(f"{root}/{names[0]}"):
        return None
    is_cut_off = names[-1].endswith(("…", "..."))  # it may then end within the name of a folder
    return "…" if is_cut_off else f"…/{names[-1]}"
