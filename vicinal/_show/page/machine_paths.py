"""Remove this machine's folders from the reports on a page, so that it can be handed out."""

import os
import re
from typing import Any

_ROOT = r"(?:/|[A-Za-z]:[\\/]|\\\\)"
_PATH = re.compile(
    # The file of a line of code. It may have any name, and be that of another machine.
    rf"(?<=\()(?P<code>{_ROOT}(?:(?! \({_ROOT}).)*?)(?=, line \d+\))"
    rf"|(?<=(?P<quote>['\"])){_ROOT}.*?(?=(?P=quote))"
    # Without quotes, a path goes on after a space if the next word has a separator too.
    rf"|(?<![^\s(\[=,'\"`]){_ROOT}\S*(?: [^\s/\\'\"(]+[/\\]\S*)*"
)


def hide_folders(report: Any) -> Any:
    """Return a text, or JSON data with texts, in which only the name is left of each absolute path.

    A text such as ``/api/users`` is no path, unless this machine has the folder ``/api``.
    """
    if isinstance(report, str):
        return _PATH.sub(_shorten_path, report)
    if isinstance(report, dict):
        return {key: hide_folders(part) for key, part in report.items()}
    if isinstance(report, list | tuple):
        return [hide_folders(part) for part in report]
    return report


def _shorten_path(match: re.Match[str]) -> str:
    path = match[0]
    root, *names = re.split(r"[/\\]+", path.rstrip("/\\"))
    if match["code"] and names:
        return names[-1]
    if len(names) < 2 or not os.path.isdir(f"{root}/{names[0]}"):
        return path[0] + hide_folders(path[1:])  # a quoted sentence may have a path further on
    is_cut_off = names[-1].endswith(("…", "..."))  # it may then end within the name of a folder
    return "…" if is_cut_off else f"…/{names[-1]}"
