"""Find the *rosters*: variables in which agents only enter themselves, and which they read only to report.

After ``holders.append(node.id)`` and ``node.state["holders"] = len(holders)``, an agent's own copy could only
ever show that agent. No repetition helps if it is the test's own ``assert`` that judges the state.
"""

import ast
from collections.abc import Iterable
from typing import TYPE_CHECKING

from vicinal.node._user_code.own_variables.observers import Effect, Influence, find_statement, name_variable

if TYPE_CHECKING:
    from types import CodeType

    from vicinal.node._user_code.own_variables.places import Place
    from vicinal.node._user_code.own_variables.variables import Variables

_REPORTS = ("state", "record", "print", "debug", "info", "warning")
_REMOVING_METHODS = ("clear", "discard", "remove", "pop", "popleft")


def select_rosters(candidates: Iterable[Place], variables: Variables, agent: object) -> list[Place]:
    """Return the rosters among some of these variables."""
    places = variables.places.values()
    agent = getattr(agent, "func", agent)  # of a partial
    agents_code = getattr(getattr(agent, "run", agent), "__code__", None)

    def is_report(effect: Effect, code: CodeType) -> bool:
        if effect.kind == "return":
            return code is agents_code  # a helper's caller could do anything with the value
        targets = [place for place in places if place.has_name(effect.name)]
        if effect.name in _REPORTS or any(type(x.read()).__module__ == "unittest.mock" for x in targets):
            return True
        return effect.kind == "record" and bool(targets) and all(x.is_note for x in targets)

    return [x for x in candidates if _holds_agents(x) and Influence(x, places, is_report).only_observes]


def _holds_agents(place: Place) -> bool:
    """Return whether agents put only their own ids into a variable, or count it up and down by one."""
    changes = {_name_change(*use.site) if use.site else "other" for use in place.uses if use.writes}
    return changes in ({"enter"}, {"enter", "leave"}, {"Add", "Sub"})


def _name_change(code: CodeType, position: tuple[int, int]) -> str:
    """Say how the code changes the variable that it mentions at this line and column."""
    statement = find_statement(code, position)
    for node in ast.walk(statement) if statement else ():
        if isinstance(node, ast.Delete):
            return "leave"
        if not isinstance(node, ast.stmt | ast.expr) or (node.lineno, node.col_offset) != position:
            continue
        match node:
            case ast.AugAssign(_, operator, ast.Constant(1)):
                return type(operator).__name__
            case ast.Assign(_, ast.Constant(None)):
                return "leave"
            case ast.Call(ast.Attribute(_, method)) if method in _REMOVING_METHODS:
                return "leave"
            case ast.Call(_, [*_, value]) | ast.Assign(_, value):
                return "enter" if _names_agent(value) else "other"
    return "other"


def _names_agent(value: ast.expr) -> bool:
    if isinstance(value, ast.Tuple):
        return any(map(_names_agent, value.elts))
    return isinstance(value, ast.Attribute) and (name_variable(value.value), value.attr) == ("node", "id")
