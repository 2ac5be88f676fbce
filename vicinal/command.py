"""Where the command ``vicinal`` begins: its imports take a moment, and Ctrl-C ends it in order then, too."""

from __future__ import annotations

import gc
import os
import sys


def main() -> int:
    """Run the command line; returns the exit code."""
    # Imports make a great many objects that stay, and Python would look through them at every 700.
    gc.set_threshold(200_000, 10, 10)
    # Idle threads of OpenBLAS spin for 2^26 cycles and more by default, on processors that agents need.
    os.environ.setdefault("OPENBLAS_THREAD_TIMEOUT", "16")
    # pydantic would search every installed package for tools that watch validations.
    os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")
    try:
        from vicinal.runner.commands.cli import main as command

        return command()
    except KeyboardInterrupt:
        sys.stderr.write("vicinal: interrupted\n")
        return 130
    finally:
        gc.freeze()  # the interpreter would look through all objects on its way out, several times
