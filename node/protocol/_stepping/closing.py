"""Close the generators of agents that have not finished, so that their ``finally`` blocks run."""

import sys
import traceback
from collections.abc import Iterable

from vicinal.node.protocol._exceptions.user_traceback import format_user_traceback


def close_all(generators: Iterable[object]) -> None:
    """Close each that can be closed. An error is only printed, since it must not hide why the run ended."""
    for generator in generators:
        try:
            if (close := getattr(generator, "close", None)) is not None:
                close()
        except Exception as error:
            sys.stderr.write(f"{format_user_traceback(error) or traceback.format_exc().rstrip()}\n")
