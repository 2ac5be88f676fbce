"""Refuse features that the operating system cannot provide."""

from __future__ import annotations

from vicinal.broker._system.portability import NEEDS_POSIX, is_posix
from vicinal.runner.errors import UserError


def require_posix(feature: str, alternative: str = "") -> None:
    """On Windows, raise a one-line ``UserError`` that names the feature and what to do instead."""
    if not is_posix():
        raise UserError(f"{feature} {NEEDS_POSIX}" + (f"; {alternative}" if alternative else ""))


def require_fork_support() -> None:
    """Raise ``UserError`` if this system cannot fork processes for agents."""
    require_posix("running agents as processes", "--virtual and --lockstep work on this system")
