"""Read and validate the private input that one member's owner supplies to a standing network.

The base input comes from the owner's file or program and may name code. Updates may arrive as messages, so
they can neither name code nor pass new text, such as a file name, to it.
"""

from __future__ import annotations

import contextlib
import dataclasses
import datetime
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pydantic import ValidationError

from vicinal.interface.errors import Invalid, Problem, ScenarioError, invalid, key_path, shown
from vicinal.node import utilities
from vicinal.node._standing.pool import InputError, NoDecision, Pool
from vicinal.node.protocol._user_code import locate
from vicinal.topologies import custom, scenario
from vicinal.topologies._user_objects import _describe_utility
from vicinal.topologies.reporting import problems_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from vicinal.interface._standing import StandingAdapter
    from vicinal.node._standing.pool import Bid, Occasion, Vector

_Keys = tuple[str | int, ...]
_DEEPEST = 16
# The allowed magnitudes of input numbers. Within this range, multiplying or dividing several of them cannot
# overflow.
_SMALLEST, _LARGEST = 1e-30, 1e30
_MOST_PROBLEMS = 3
_FAMILIES = {
    utilities.Quadratic: "quadratic",
    utilities.QuadraticForm: "quadratic-form",
    utilities.LogCosh: "log-cosh",
}


class OwnerPool(Pool):
    """A mechanism together with one member's base input, which is the private input before any updates.
    See ``NetworkFile.pool``.

    Attributes:
        base: the base input as JSON data.
    """

    def __init__(self, adapter: StandingAdapter, member: str, fallback: Vector, source: object) -> None:
        self._adapter, self._member, self._fallback = adapter, member, fallback
        where, folder = f"input of {member}", adapter.network.folder
        if isinstance(source, str | os.PathLike):
            where, folder, source = str(source), Path(source).parent, scenario.read(Path(source))[1]
        try:
            with self._as_input_errors():
                self.base: dict[str, Any] = _to_json(_describe(member, source))
                self._classes = adapter.list_user_code(member, self.base)
                for key, name in self._classes.items():
                    if isinstance(source, Mapping) and not name.startswith("__main__:"):
                        custom.find_in(folder, key, name)
                self._checked = adapter.read_input(member, self.base, fallback)
        except InputError as error:
            raise ScenarioError(f"{where}: {error}") from None

    def check_input(self, update: Mapping[str, Any]) -> Mapping[str, Any]:
        with self._as_input_errors():
            if not isinstance(update, Mapping):
                raise invalid("input", f"got {shown(update)}", "a JSON object with the keys to change")
            if not update:
                return self._checked
            values = self._adapter.merge_input_update(self.base, _to_json(update))
            self._refuse_new_user_code(values)
            return self._adapter.read_input(self._member, values, self._fallback)

    def create_mechanism_run(self, checked: Mapping[str, object], occasion: Occasion) -> Bid:
        try:
            return self._adapter.create_mechanism_run(self._member, dict(checked), occasion)
        except (Invalid, ValueError, ArithmeticError, utilities.UtilityError) as error:
            raise NoDecision(f"the input cannot be used: {error}") from error

    def _refuse_new_user_code(self, values: Mapping[str, object]) -> None:
        """Raise ``Invalid`` if an update of the private input names a class or function that the base
        input does not. Also raise it if the update would pass a new string to the user's code.
        """
        classes = self._adapter.list_user_code(self._member, values)
        for key, name in classes.items():
            if self._classes.get(key) != name:
                raise invalid(
                    key, f"got {shown(name)}", "no class or function: only the private file names code"
                )
        if classes:
            known = dict(_find_texts(self.base))
            for keys, text in _find_texts(values):
                if known.get(keys) != text:
                    expected = "a number: only the private file can pass text to your own code"
                    raise invalid(key_path(keys), f"got {shown(text)}", expected)

    @contextlib.contextmanager
    def _as_input_errors(self) -> Iterator[None]:
        """Convert validation errors to a one-line ``InputError`` that names the keys of the member's input
        instead of scenario keys.
        """
        try:
            yield
        except ValidationError as error:
            problems = problems_of(error, self._adapter.network.data)
        except Invalid as error:
            problems = list(error.problems)
        except Exception as error:  # the user's code may raise anything
            raise InputError(f"{type(error).__name__}: {error}{locate(error)}") from error
        else:
            return
        lines = list(dict.fromkeys(map(self._format_input_problem, problems)))
        raise InputError(". ".join(lines[:_MOST_PROBLEMS])) from None

    def _format_input_problem(self, problem: Problem) -> str:
        """Format a validation error for a member's input. Remove the prefix of the error's key that
        locates the agent's entry in a scenario, such as ``utilities.agents.NAME``.
        """
        key = problem.key
        for table, name in {
            self._adapter.environment.plugin_hooks.agent_table or "": "",
            **self._adapter.input_keys,
        }.items():
            if table and (match := re.match(rf"{re.escape(table)}(\.given)?\.[\w-]+", key)):
                key = (name + key[match.end() :]).lstrip(".") or "input"
        return str(dataclasses.replace(problem, key=key.removeprefix("environment.")))


def _describe(member: str, source: object) -> Mapping[str, object]:
    """Convert a private input passed from Python, such as a utility object, to a mapping of parameters."""
    if source is None or isinstance(source, Mapping):
        return source or {}
    if isinstance(source, OwnerPool):
        return source.base
    if isinstance(source, utilities.BoundedUtility):
        bounds = {"floor": source.low, "ceiling": source.high}
        finite = {key: bound for key, bound in bounds.items() if (abs(bound) <= _LARGEST).any()}
        return {**_describe(member, source.inner), **finite}
    for kind, family in _FAMILIES.items():
        if isinstance(source, kind) and type(source).__module__.startswith("vicinal."):
            return {"family": family, **{key: getattr(source, key) for key in utilities.FAMILIES[family]}}
    if not hasattr(source, "gradient"):
        raise invalid("input", f"got {shown(source)}", "a path, a dict or a utility object")
    return _describe_utility(member, source)


def _to_json(value: Any, keys: _Keys = ()) -> Any:
    """Return a copy of an input as JSON data, with times as text. Raise ``Invalid`` if the input cannot be
    converted.
    """
    if len(keys) > _DEEPEST:
        raise invalid(key_path(keys[:1]), "is nested too deeply", f"at most {_DEEPEST} levels")
    if hasattr(value, "tolist"):
        value = value.tolist()
    if isinstance(value, Mapping):
        return {str(key): _to_json(item, (*keys, str(key))) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_to_json(item, (*keys, k)) for k, item in enumerate(value)]
    if isinstance(value, datetime.date | datetime.time):
        return value.isoformat()
    if not isinstance(value, str | int | float):
        raise invalid(key_path(keys), f"got {shown(value)}", "a number, text, a list or a table")
    if not isinstance(value, str) and value and not _SMALLEST <= abs(value) <= _LARGEST:
        expected = f"a finite number: 0, or of a magnitude from {_SMALLEST:g} to {_LARGEST:g}"
        raise invalid(key_path(keys), f"got {shown(value)}", expected)
    return value


def _find_texts(value: object, keys: _Keys = ()) -> Iterator[tuple[_Keys, str]]:
    """Yield each string in JSON data, with its location."""
    if isinstance(value, str):
        yield keys, value
    elif isinstance(value, dict | list):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _find_texts(item, (*keys, key))
