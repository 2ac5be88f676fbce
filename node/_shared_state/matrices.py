"""Recognise the global variables that an agent's process watches, although it shares them with no other.

Every agent's process imports this, so it needs little.
"""

import random
import sys

import numpy as np

GRAPH_MODULES = ("networkx.classes.graph", "networkx.classes.digraph")


def is_global_matrix(label: str, value: object) -> bool:
    """Return whether a variable is a script's global array of numbers, or its networkx graph."""
    if not label.isidentifier():
        return False
    if type(value) is np.ndarray:
        return value.dtype.kind in "biufc"
    return type(value).__module__ in GRAPH_MODULES


def is_global_list(label: str, value: object) -> bool:
    """Return whether a variable is a script's global list of texts or whole numbers, and is not empty."""
    if not label.isidentifier() or type(value) is not list or not value:
        return False
    return all(kind in (str, int) or issubclass(kind, np.integer) for kind in set(map(type, value)))


def is_generator(value: object) -> bool:
    """Return whether a value is a random generator with a state of its own."""
    numpy_random = sys.modules.get("numpy.random")  # agents start faster without importing it
    kinds = (getattr(numpy_random, name, None) for name in ("Generator", "RandomState"))
    return type(value) is random.Random or type(value) in kinds


def is_watched_global(label: str, value: object) -> bool:
    """Return whether the agents' processes watch their copy of a variable for changes."""
    collects = type(value) in (list, dict, set) and not value and label.isidentifier()
    return collects or is_generator(value) or is_global_matrix(label, value) or is_global_list(label, value)
