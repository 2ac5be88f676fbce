"""Name the line of an installed package at which an agent fails, since the user's own line may be far off."""

from collections.abc import Iterable
from pathlib import Path
from types import FrameType

from vicinal.node._user_code.source_files import is_user_file

_PACKAGE_FOLDERS = frozenset({"site-packages", "dist-packages"})
_VICINAL = Path(__file__).parents[2]


def format_package_location(innermost_first: Iterable[tuple[FrameType, int]]) -> str:
    """Return ", in FILE, line N" for the innermost frame of a package below the user's code, or "".

    Args:
        innermost_first: frames with their line numbers.
    """
    for frame, line in innermost_first:
        if is_user_file(frame.f_code.co_filename):
            break
        path = Path(frame.f_code.co_filename)
        if _PACKAGE_FOLDERS & {*path.parts} and not path.is_relative_to(_VICINAL):
            return f", in {path}, line {line}"
    return ""
