"""Exceptions that the runner reports to the user, one for each non-zero exit code."""

from vicinal.errors import Interrupted, RunFailed, UserError

__all__ = ["Interrupted", "RunFailed", "UserError"]
