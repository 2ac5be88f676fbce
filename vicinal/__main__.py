"""Run the command line as ``python -m vicinal``, for when the script is not on the PATH."""

import sys

from vicinal.command import main

if __name__ == "__main__":
    code = main()
    # If Ctrl-C interrupted the most recent exec() of a string, as when a dataclass is created, CPython treats
    # it as unhandled and exits by the signal instead of with this code.
    exec("")
    sys.exit(code)
