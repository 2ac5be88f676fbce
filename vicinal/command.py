"""The entry point of the ``vicinal`` command. It handles Ctrl-C cleanly even during the imports."""

import atexit
import gc
import os
import sys


def main() -> int:
    """Run the command line; returns the exit code."""
    atexit.register(_complete_users_files)  # the first handler runs last
    # Run the garbage collector less often. Imports create many long-lived objects, and by default it would
    # run after every 700 new objects.
    gc.set_threshold(200_000, 10, 10)
    # Make idle OpenBLAS threads sleep sooner. By default they spin for at least 2^26 cycles on cores that the
    # agents need.
    os.environ.setdefault("OPENBLAS_THREAD_TIMEOUT", "16")
    # Stop pydantic from searching every installed package for plugins.
    os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")
    try:
        from vicinal._cli.entry_point import main as command

        return command()
    except KeyboardInterrupt:
        sys.stderr.write("vicinal: interrupted\n")
        return 130
    finally:
        gc.freeze()  # skip the full garbage collections at interpreter exit


def _complete_users_files() -> None:
    """Complete the files of the user's code, which the skipped garbage collections would have closed."""
    if getattr(sys.modules.get("vicinal.node._user_code.imports"), "requested_user_modules", None):
        from vicinal.node._process.unclosed_files import complete_files

        # The command has always loaded Arrow itself, so only the source shows whether the user needs it.
        reloading = sys.modules.get("vicinal.node._user_code.modules.reloading")
        complete_files(with_arrow=reloading is None or reloading.is_in_users_files(b"pyarrow"))
        gc.freeze()
