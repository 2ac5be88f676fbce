"""Copy a script's code, with the values that it uses, for other processes.

``pickler.py`` does the pickling. If that fails, its error names only a type, so this module finds the user's
variable that is the cause.
"""

from collections.abc import Iterable, Iterator, Sequence
from types import FunctionType
from typing import TYPE_CHECKING

from vicinal._base.annotations import read_hints
from vicinal._base.user_errors import as_user_error
from vicinal.errors import UserError
from vicinal.node._user_code.classes import find_name
from vicinal.node._user_code.imports import import_object
from vicinal.node._user_code.own_variables.current_values import CurrentValues, list_module_values
from vicinal.node._user_code.script_objects import SCRIPT_PREFIX, function_name
from vicinal.node._user_code.shared_state.variables import AgentCode, list_bound_values
from vicinal.node._user_code.source_files import is_bundled, is_user_file

if TYPE_CHECKING:
    from vicinal.node._user_code.script_copy import ScriptCopy
    from vicinal.node._user_code.scripts.shared_parts import SharedParts

# On this machine, a value up to this size is simply sent. A larger one is first compared with a new import.
_SMALL_VALUE_BYTES = 2**20


def copy_script_code(
    paths: Iterable[str],
    input_tables: Iterable[object] = (),
    classes: Iterable[type] = (),
    *,
    values_of: Sequence[str] = (),
    for_other_machines: bool = False,
) -> ScriptCopy | None:
    """Copy the objects named ``__main__:name`` with their current values, or return None if there are none.

    Args:
        input_tables: the tables of all agents' private inputs, which the code must not reach.
        values_of: the ``module:name`` of code that needs the current values of the user's modules.
        for_other_machines: as for ``find_current_values``.
    Raises:
        UserError: naming what cannot be copied.
    """
    with as_user_error(ValueError):
        objects = {path: import_object(path) for path in paths if path.startswith(SCRIPT_PREFIX)}
    objects |= {f"class {find_name(cls)}": cls for cls in classes}
    tables = [table for table in input_tables if not isinstance(table, str | None)]
    entry_points = list(objects.values())
    # Following the code also resolves its lazy imports, which cannot be pickled.
    code = AgentCode(values_of, entry_points)
    if values_of and (current := find_current_values(code, tables, for_other_machines=for_other_machines)):
        objects["current values"] = current
    if not objects:
        return None
    from vicinal.node._user_code.scripts.shared_parts import find_shared_parts

    shared = find_shared_parts(code, entry_points, sends_module_values=bool(values_of))
    return copy_value(objects, entry_points, tables, shared)


def find_current_values(
    code: AgentCode, input_tables: Sequence[object] = (), *, for_other_machines: bool = False
) -> CurrentValues:
    """Return the values of the user's modules that some code mentions, as far as they can be sent.

    Args:
        for_other_machines: whether to leave out every value that an import gives too. The other machine must
            compute those itself, or ``Path(__file__).with_name("data.csv")`` would lead to this machine's
            folder.
    """
    unasked, suspects = [], []
    for variable in list_module_values(code):
        if not for_other_machines and can_send(variable.value, input_tables, _SMALL_VALUE_BYTES):
            unasked.append(variable)
        elif can_send(variable.value, input_tables):
            suspects.append(variable)
    if not suspects:
        return CurrentValues(unasked, ())
    from vicinal.node._user_code.scripts.changed_variables import list_unlike_import

    changed = list_unlike_import([(x.module, str(x.path[0])) for x in suspects])
    return CurrentValues(unasked, [x for x in suspects if (x.module, x.path[0]) in changed])


def can_send(value: object, input_tables: Sequence[object] = (), max_bytes: int | None = None) -> bool:
    """Return whether a value can be copied to another process."""
    if type(value) in (int, float, bool, type(None)):
        return True
    from vicinal.node._user_code.scripts.pickler import NotCopyable, ScriptPickler

    try:
        ScriptPickler(max_bytes).make_copy(value, input_tables)
    except NotCopyable:
        return False
    return True


def copy_value(
    value: object,
    entry_points: Sequence[object],
    input_tables: Sequence[object] = (),
    shared: SharedParts | None = None,
) -> ScriptCopy:
    """Return a copy of a value that holds these functions and classes.

    Raises:
        UserError: naming what cannot be copied.
    """
    # Imported here, since only a script's code needs them.
    from vicinal.node._user_code.scripts.pickler import (
        NotCopyable,
        ScriptPickler,
    )

    def find_obstacle(part: object) -> str | None:
        try:
            ScriptPickler().make_copy(part, input_tables)
        except NotCopyable as obstacle:
            return str(obstacle)
        return None

    pickler = ScriptPickler(shared=shared)
    try:
        return pickler.make_copy(value, input_tables)
    except NotCopyable as error:
        variables = _list_variables(entry_points, pickler.definitions)
        causes = {label: part for label, part in variables if find_obstacle(part) == str(error)}
        # The user's functions and classes usually fail only because of what they mention.
        data = [label for label, part in causes.items() if not _is_users_definition(part)]
        names = ", ".join(data or causes or map(function_name, entry_points))
        raise UserError(f"{names} cannot be copied to other processes: {error}") from None


def _is_users_definition(value: object) -> bool:
    return (
        is_user_file(value.__code__.co_filename) if type(value) is FunctionType else isinstance(value, type)
    )


def _list_variables(
    entry_points: Sequence[object], definitions: Sequence[object]
) -> Iterator[tuple[str, object]]:
    """Yield the label and value of everything that copied functions and classes may bring along."""
    for entry_point in entry_points:
        yield from list_bound_values(entry_point)
    code = AgentCode((), definitions)
    yield from code.list_values()
    for cls in definitions:
        if isinstance(cls, type) and code.is_users_class(cls):
            prefix = f"{cls.__module__}.{cls.__qualname__}".removeprefix("__main__.")
            yield from (
                (f"{prefix}.{name}", x) for name, x in vars(cls).items() if _is_own_attribute(cls, name)
            )


def _is_own_attribute(cls: type, name: str) -> bool:
    """Return whether a class attribute is neither Python's, nor a declaration that vicinal asks for."""
    if name.startswith("_") or name in ("curvature", "model_config"):
        return False
    bases = filter(is_bundled, cls.__mro__)
    return not any(hasattr(base, name) or name in read_hints(base) for base in bases)
