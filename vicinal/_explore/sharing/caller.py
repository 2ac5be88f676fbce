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

    def select_local(self, places: list[Place], is_users: Callable[[type], bool]) -> list[Place]:
        """Return the variables that are local ones of the caller, or whose value one of those holds."""
        return _select(places, self._locals, is_users)

    def select_used_later(self, places: list[Place], is_users: Callable[[type], bool]) -> list[Place]:
        """Return the variables that the caller's code reaches after the call that is in progress."""
        return _select(places, self._used_later, is_users)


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
