"""Read what a user's function names, which decides what a sweep gives it."""

import inspect
from collections.abc import Callable, Mapping
from functools import partial
from inspect import Parameter
from typing import Any

from vicinal._base.annotations import read_signature
from vicinal.node._user_code.source_files import is_user_file

# An optional first parameter with such a name can only stand for the seed.
_OTHER_NAMES_OF_SEED = ("s", "rng", "random_state", "trial", "run")


class Parameters:
    """The parameters of a function.

    Attributes:
        names: those that can be given by keyword. ``**kwargs`` names none.
        first: the one that would get an argument by position, or None.
        required: those without a default, apart from ``*args`` and ``**kwargs``.
        fixed: those to which a ``functools.partial`` has given a value.
    """

    def __init__(self, function: Callable[..., object]) -> None:
        listed = _list_parameters(function)
        by_keyword = (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)
        variable = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)
        self.names = [x.name for x in listed if x.kind in by_keyword]
        self.first = next((x for x in listed if x.kind <= Parameter.VAR_POSITIONAL), None)
        self.required = [x.name for x in listed if x.default is Parameter.empty and x.kind not in variable]
        self.fixed: list[str] = []
        while isinstance(function, partial):
            by_position = _list_parameters(function.func)[: len(function.args)]
            self.fixed += [*function.keywords, *(x.name for x in by_position if x.kind not in variable)]
            function = function.func
        self._function = function

    def select(self, known: Mapping[str, Any]) -> dict[str, Any]:
        """Return those of the known values that the function names."""
        return {name: known[name] for name in self.names if name in known}

    def find_ignored_seed(self, named: Mapping[str, Any]) -> str | None:
        """Return a parameter that may be meant for the seed, but gets no value from ``named``."""
        if "seed" in named:
            return None
        free = [name for name in self.names if name not in (*named, *self.fixed, *self.required)]
        return next(filter(_is_named_like_a_seed, free), None)

    @property
    def begins_with_seed(self) -> bool:
        """Whether the first parameter of a graph's function may stand for the seed, whatever its name."""
        if (first := self.first) is None:
            return False
        if first.default is Parameter.empty or _is_named_like_a_seed(first.name):
            return True
        # In networkx, such a parameter is an option, like `periodic` or `create_using`.
        is_blank = first.default is None or (type(first.default) is int and first.default == 0)
        return is_blank and self._is_users_own

    def find_library_parameter_for_seed(self) -> str | None:
        """Name the first parameter, as in ``n of lollipop_graph``, if it is a library's and no seed."""
        if self.first is None or _is_named_like_a_seed(self.first.name) or self._is_users_own:
            return None
        return f"{self.first.name} of {getattr(self._function, '__name__', 'the function')}"

    @property
    def _is_users_own(self) -> bool:
        function: Any = inspect.unwrap(self._function)
        if not inspect.isroutine(function):
            function = function.__init__ if inspect.isclass(function) else function.__call__
        file = getattr(getattr(function, "__code__", None), "co_filename", None)
        return file is not None and (is_user_file(file) or function.__module__ == "__main__")


def _is_named_like_a_seed(name: str) -> bool:
    return "seed" in name.casefold() or name.casefold() in _OTHER_NAMES_OF_SEED


def _list_parameters(function: Callable[..., object]) -> list[Parameter]:
    try:
        return list(read_signature(function).parameters.values())
    except ValueError:  # some built-in functions have no signature
        return [Parameter("arguments", Parameter.VAR_POSITIONAL)]
