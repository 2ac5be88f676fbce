"""The arguments of ``explore`` on their way to workers, which must search the script's actual values."""

import functools
import io
import pickle
from dataclasses import replace
from types import FunctionType
from typing import TYPE_CHECKING, Any

from vicinal._explore.setup import log_notice
from vicinal.errors import UserError
from vicinal.node._user_code.patches.lost_patches import describe_lost_patches
from vicinal.node._user_code.scripts.copying import copy_value, find_current_values
from vicinal.node._user_code.shared_state.comparison import describe_differences, digest_variables
from vicinal.node._user_code.shared_state.variables import CACHED_FUNCTION, AgentCode
from vicinal.node._user_code.source_files import is_bundled

if TYPE_CHECKING:
    from vicinal._explore.searching.search_options import SearchOptions
    from vicinal._explore.setup import Setup
    from vicinal.node._user_code.script_copy import ScriptCopy

_NOT_COMPARED = "the variables of its code cannot be compared with those in other processes"


class NeedsOneProcess(Exception):
    """The search cannot run in worker processes. The text says why."""


class VariablesDiffer(NeedsOneProcess):
    """A worker's import gives a variable another value than it has in the caller."""


class SearchTask:
    """The pickled arguments of a search. A worker unpickles them itself, so that no error breaks the pool.

    Args:
        copies_script: whether workers get a copy of the script's code, instead of importing it, and the
            current values of the user's modules.
    Raises:
        NeedsOneProcess: if the arguments cannot be sent, or workers would lack a patch.
    """

    def __init__(self, setup: Setup, options: SearchOptions, *, copies_script: bool) -> None:
        arguments = (replace(setup, warn=log_notice, notify=log_notice), options)
        definitions = _list_definitions(arguments)
        code = AgentCode(_name_agent(setup), definitions)
        if lost := describe_lost_patches(code, in_pool=True):
            raise NeedsOneProcess(lost)
        variables = digest_variables(_name_agent(setup), definitions, without_script=copies_script)
        if variables is None:
            raise NeedsOneProcess(_NOT_COMPARED)
        self._data: bytes | ScriptCopy
        if not copies_script:
            self._data = pickle.dumps((*arguments, variables))
            return
        try:
            values = find_current_values(code)
            self._data = copy_value((*arguments, variables, values), [setup.agent])
        except UserError as error:
            raise NeedsOneProcess(str(error)) from None

    def load(self) -> tuple[Setup, SearchOptions]:
        """Return the arguments for one seed, in a worker.

        Raises:
            NeedsOneProcess: if that is impossible, or their code has other values here.
        """
        first_arguments = self._compared_arguments
        if isinstance(self._data, bytes):
            setup, options, _ = pickle.loads(self._data)
            return setup, options
        return first_arguments  # like a module, a copy is loaded once

    @functools.cached_property
    def _compared_arguments(self) -> tuple[Setup, SearchOptions]:
        """The arguments, whose variables are compared only before the first run can change them."""
        data = self._data
        try:
            setup, options, variables, *_ = pickle.loads(data) if isinstance(data, bytes) else data.load()
        except (ImportError, AttributeError, ValueError) as error:
            raise NeedsOneProcess(_describe_unsendable(error)) from None
        labels = variables.list_differences()
        if labels is None:
            raise NeedsOneProcess(_NOT_COMPARED)
        if labels:
            raise VariablesDiffer(describe_differences(labels))
        return setup, options


def _name_agent(setup: Setup) -> list[str]:
    """Return the agent's import path if it has one, so that its package counts even if it is installed."""
    agent = getattr(setup.agent, "func", setup.agent)
    if not isinstance(agent, FunctionType | type) or agent.__module__ == "__main__" or is_bundled(agent):
        return []
    return [f"{agent.__module__}:{agent.__qualname__.partition('.')[0]}"]


def _list_definitions(arguments: object) -> list[object]:
    """Return the functions and classes that a pickle of the arguments names, also inside rules and models."""
    definitions: list[object] = []

    class Collector(pickle.Pickler):
        def reducer_override(self, part: Any) -> Any:
            if issubclass(type(part), type | FunctionType | CACHED_FUNCTION) and not is_bundled(part):
                definitions.append(part)
            return NotImplemented

    try:
        Collector(io.BytesIO()).dump(arguments)
    except (pickle.PicklingError, AttributeError, TypeError) as error:
        raise NeedsOneProcess(_describe_unsendable(error)) from None
    return definitions


def _describe_unsendable(error: Exception) -> str:
    return (
        f"its arguments cannot be sent to another process ({error}); define the agent and the conditions at "
        "the top level of a module"
    )
