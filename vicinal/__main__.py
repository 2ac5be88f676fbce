"""``python -m vicinal``: the command, where its script is not on the PATH."""

import sys

from vicinal.command import main

if __name__ == "__main__":
    code = main()
    # CPython takes a Ctrl-C that struck in the last executed string, as of a dataclass, for unhandled, and
    # would end by the signal in place of this code.
    exec("")
    sys.exit(code)
