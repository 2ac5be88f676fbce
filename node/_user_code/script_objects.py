"""The functions and classes that no module holds. Scenarios name them ``__main__:name``.

Closures, partials and bound methods count as a script's code too, wherever they were made.
"""

from __future__ import annotations

from typing import Any
from weakref import WeakValueDictionary

SCRIPT_PREFIX = "__main__:"

# By ``__main__:name``: in the runner the objects that have no name of their own, and in other processes the
# copies. An entry lasts as long as its object, so whoever uses a name must keep the object.
script_objects: WeakValueDictionary[str, Any] = WeakValueDictionary()
# The globals of the functions that were copied to this process.
copied_namespaces: list[dict[str, Any]] = []
# Those of them that the processes of all agents have, unlike the globals of an agent's own utility.
common_namespaces: list[dict[str, Any]] = []
# The notebook cells of the copied functions: file name -> a label such as "cell In[3]".
copied_cell_labels: dict[str, str] = {}


def find_script_path(target: object) -> str | None:
    """Return the name of an object in ``script_objects``, or None if it is not there."""
    return next((path for path, known in list(script_objects.items()) if known is target), None)
