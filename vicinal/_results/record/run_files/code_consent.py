"""List the Python files stored in a run directory, and ask the user before importing them."""

import contextlib
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path


@dataclass
class _StoredCodePolicy:
    """A command's policy for Python code stored in a run directory: refuse to run it, or ask the user first.
    Calls through the Python API print the file names but never ask.
    """

    forbid: bool | None = None  # whether --no-code was given; None if the command lacks that option
    ask: bool = False
    accepted: set[Path] = field(default_factory=set)


# A stack of policies for executing code stored in run directories; the last entry applies. It is a global and
# not a context variable, because the web server of `vicinal page` opens runs in other threads.
_policies = [_StoredCodePolicy()]


@contextlib.contextmanager
def stored_code_policy(*, no_code: bool | None, may_ask: bool = True) -> Iterator[None]:
    """Set how Python code stored in run directories is treated inside the ``with`` block. If ``no_code`` is
    true, refuse to run it. Otherwise ask the user first, if ``may_ask`` and there is a terminal.
    """
    _policies.append(_StoredCodePolicy(no_code, ask=may_ask))
    try:
        yield
    finally:
        _policies.pop()


def confirm_stored_code(directory: Path, names: list[str]) -> None:
    """Tell the user which Python files in a run directory may be executed, before the modules ``names`` are
    imported.

    Raise ``UserError`` if ``--no-code`` was given, or if the user is asked and declines.
    """
    policy = _policies[-1]
    if directory.resolve() in policy.accepted:
        return
    files = [
        str(path.relative_to(directory))
        for path in sorted(directory.rglob("*"))
        if path.suffix in (".py", ".pyc", ".so", ".pyd") and path.parent.name != "__pycache__"
    ]
    listed = ", ".join(map(repr, files or dict.fromkeys(names)))
    if policy.forbid:
        raise UserError(f"{directory}: cannot be opened without running {listed}; omit --no-code to run it")
    hint = "" if policy.forbid is None else " (--no-code prevents this)"
    sys.stderr.write(f"note: {directory}: about to run the code in {listed}{hint}\n")
    if policy.ask and _is_interactive():
        sys.stderr.write("Run it? [y/N] ")
        sys.stderr.flush()
        if sys.stdin.readline().strip().lower() not in ("y", "yes"):
            raise UserError(f"{directory}: its code was not run; `vicinal check --no-code` needs none")
    policy.accepted.add(directory.resolve())


def _is_interactive() -> bool:
    return all(stream is not None and stream.isatty() for stream in (sys.stdin, sys.stdout, sys.stderr))
