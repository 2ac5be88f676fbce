"""Detect whether the optional package ``cryptography`` is installed, without importing it."""

from importlib.util import find_spec

from vicinal._base.system.installation import install_extra_command


def describe_missing_cryptography() -> str | None:
    """Return the package's name and the command that installs it, or None if it is installed."""
    if find_spec("cryptography") is not None:
        return None
    return f"the package cryptography: {install_extra_command('privacy')}"
