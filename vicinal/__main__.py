"""Run the command line as ``python -m vicinal``, for when the script is not on the PATH."""

import sys

from vicinal.command import main

if __name__ == "__main__":
    code = main()
    # Ctrl-C may have interrupted the most recent exec() of a string, such as the one that creates a
    # dataclass. CPython then treats the interrupt as unhandled, and exits by the signal instead of with
    # `code`. Running another exec() prevents that.
    exec("")
    sys.exit(code)
