"""Recognise a script's global matrices. Every agent's process imports this, so it needs little."""

import numpy as np

GRAPH_MODULES = ("networkx.classes.graph", "networkx.classes.digraph")


def is_global_matrix(label: str, value: object) -> bool:
    """Return whether a variable is a script's global array of numbers, or its networkx graph."""
    if not label.isidentifier():
        return False
    if type(value) is np.ndarray:
        return value.dtype.kind in "biufc"
    return type(value).__module__ in GRAPH_MODULES
