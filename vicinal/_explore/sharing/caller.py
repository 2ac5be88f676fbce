"""Find the variables through which the test that creates a ``Simulation`` may watch or steer its agents."""

import dis
import functools
from collections.abc import Callable, Iterator
from types import CodeType
from typing import TYPE_CHECKING

from vicinal._explore.scheduling.call_sites import list_user_frames
from vicinal.node._user_code.instance_dict import read_instance_dict
from vicinal.node._user_code.own_variables.copies import is_constant
from vicinal.node._user_code.shared_state.contents import list_parts

if TYPE_CHECKING:
    from vicinal.node._user_code.own_variables.places import Place
    from vicinal.node._user_code.shared_state.variables import AgentCode

_CELL_ACCESSES = ("LOAD_DEREF", "STORE_DEREF")
_GLOBAL_ACCESSES = ("LOAD_GLOBAL", "LOAD_NAME")


class Caller:
    """The variables of the user's functions that are running now."""

    def __init__(self) -> None:
        self._locals: list[tuple[str, object]] = []
        self._used_later: list[tuple[str, object]] = []
        for frame in list_user_frames():
            own = {} if frame.f_locals is frame.f_globals else dict(frame.f_locals)
            self._locals += own.items()
            values = frame.f_globals | own
            names = {name for offset, name in _list_accesses(frame.f_code) if offset > frame.f_lasti}
            self._used_later += [(name, values[name]) for name in names & values.keys()]

    def select(self, places: list[Place], code: AgentCode) -> list[Place]:
        """Return the variables that the caller goes on to use, and its local ones that agents change."""
        local = _select([x for x in places if x.is_written], self._locals, code.is_users_class)
        return [*local, *_select(places, self._used_later, code.is_users_class)]


def _select(
    places: list[Place], variables: list[tuple[str, object]], is_users: Callable[[type], bool]
) -> list[Place]:
    if not places:
        return []
    parts = [x for _, value in variables for x in list_parts(value, is_users) if not is_constant(x, ())]
    held = {*map(id, parts), *(id(read_instance_dict(x)) for x in parts)}
    return [
        place
        for place in places
        if not held.isdisjoint((id(place.read()), place.key[0]))
        or any(place.label == name or (place.read() is x and place.has_name(name)) for name, x in variables)
    ]


@functools.lru_cache(maxsize=256)
def _list_accesses(code: CodeType) -> list[tuple[int, str]]:
    return [(x.offset, name) for x in dis.get_instructions(code) for name in _list_names(x, code)]


def _list_names(instruction: dis.Instruction, code: CodeType) -> Iterator[str]:
    if instruction.opname in (*_CELL_ACCESSES, *_GLOBAL_ACCESSES):
        yield instruction.argval
    elif "LOAD_FAST" in instruction.opname:
        names = instruction.argval if type(instruction.argval) is tuple else [instruction.argval]
        yield from (name for name in names if name not in code.co_cellvars)  # those only make a closure
