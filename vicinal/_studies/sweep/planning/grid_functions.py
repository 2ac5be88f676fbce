"""Give the functions and classes in a sweep's grid the names under which they appear in its table."""

import functools
import re
from collections.abc import Iterable, Mapping
from numbers import Number
from typing import TYPE_CHECKING, Any

from vicinal._studies.sweep.options import AGENT_KEY, FUNCTION_KEYS
from vicinal.node._user_code.importable import assign_import_path, find_import_root
from vicinal.node._user_code.instance_caches import forget_instances
from vicinal.node._user_code.script_objects import function_name
from vicinal.topologies._loading.user_objects import is_local_function

if TYPE_CHECKING:
    from pathlib import Path


class NamedGrid:
    """A grid with each function as ``module:function``.

    Attributes:
        values: dotted key -> its values.
        code_folders: the folders of those modules.
        script_code: the functions that have no module. Their names are valid while this list exists.
    """

    def __init__(self, grid: Mapping[str, Iterable[Any]]) -> None:
        self.values = dict(grid)
        self.code_folders: list[Path] = []
        self.script_code: list[object] = []
        if isinstance(agents := grid.get(AGENT_KEY), Mapping):  # its names select scenarios, and set nothing
            self.values[AGENT_KEY] = list(agents)
            for agent in filter(callable, agents.values()):
                self.add_function(AGENT_KEY, agent)
        for key, values in grid.items():
            if isinstance(values, Iterable) and not isinstance(values, str | Mapping):
                self.values[key] = [self.add_function(key, x) if callable(x) else x for x in values]

    def add_function(self, key: str, function: object) -> str:
        """Return the name of a function that is a value of this scenario key."""
        if is_local_function(function):
            self.script_code.append(function)
            forget_instances()  # a notebook may have changed a class
        path = assign_import_path(function, _label_partial(function) if key in FUNCTION_KEYS else None)
        if (folder := find_import_root(path)) is not None:
            self.code_folders.append(folder)
        return path


def label_function(function: object) -> str:
    """Return a function's name, with its arguments if it is a partial."""
    return _label_partial(function) or function_name(function)


def _label_partial(function: object) -> str | None:
    """Return a label such as ``mix(step=0.25)`` for a partial, and None for any other function."""
    if not isinstance(function, functools.partial):
        return None
    keywords = [f"{name}={_label_argument(value)}" for name, value in function.keywords.items()]
    arguments = ", ".join([*map(_label_argument, function.args), *keywords])
    return f"{function_name(function).strip('<>')}({arguments})"


def _label_argument(value: object) -> str:
    """Return a number, a word or a function's name, and "..." for any other value."""
    if callable(value):
        value = function_name(value)
    is_short = isinstance(value, Number | str | None) and re.fullmatch(r"[\w.+/ -]{1,30}", str(value))
    return str(value) if is_short else "..."
