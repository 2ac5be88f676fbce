"""The table of the functions and classes that cannot be imported. Scenarios name them ``__main__:name``.

These are the definitions of a script or notebook. Closures, partials and bound methods count as a script's
code too, wherever they were made.
"""

import json
import re
from collections.abc import Iterable
from typing import Any
from weakref import WeakValueDictionary

from vicinal.node._user_code.given_code import get_given_objects

SCRIPT_PREFIX = "__main__:"

# ``__main__:name`` -> object. The runner has the objects here that have no name of their own, and other
# processes have the copies. The references are weak, so whoever uses a name must keep its object alive.
script_objects: WeakValueDictionary[str, Any] = WeakValueDictionary()
# The globals of the functions that were copied to this process.
copied_namespaces: list[dict[str, Any]] = []
# The notebook cells of the copied functions: file name -> a label such as "cell In[3]".
copied_cell_labels: dict[str, str] = {}


def find_script_path(target: object) -> str | None:
    """Return the ``__main__:name`` of an object in the current call or in ``script_objects``, or None."""
    given = [entry for entry in get_given_objects().items() if entry[0].startswith(SCRIPT_PREFIX)]
    return next((path for path, known in (*given, *list(script_objects.items())) if known is target), None)


def find_script_names(texts: Iterable[str]) -> set[str]:
    """Return each ``__main__:name`` in these texts of JSON or TOML."""
    return {json.loads(name) for text in texts for name in re.findall(r'"__main__:[^"]+"', text)}


def function_name(function: object) -> str:
    """Return the name of a function, also if ``functools.partial`` wraps it."""
    function = getattr(function, "func", function)
    return getattr(function, "__name__", type(function).__name__)
