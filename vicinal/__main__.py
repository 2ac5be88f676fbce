"""``python -m vicinal``: the command, where its script is not on the PATH."""

import sys

from vicinal.command import main

if __name__ == "__main__":
    sys.exit(main())
