"""Say at which lines the async agents that have not returned are waiting."""

from collections.abc import Iterable, Mapping

from vicinal._base.spelling import format_count, format_name_list
from vicinal.node._user_code.source_files import format_location, is_user_file, is_vicinal_file

_MAX_NAMED_AGENTS = 20  # of those that wait at the same line
_MAX_NAMED_CALLS = 5
_MAX_NAMED_TASKS = 8  # of one agent, at different lines


def locate_wait(coroutine: object) -> str | None:
    """Return the user's functions and lines in which a coroutine is suspended, innermost first, or None."""
    own_lines: list[str] = []
    installed_lines: list[str] = []
    while (frame := getattr(coroutine, "cr_frame", None)) is not None:
        code = frame.f_code
        line = code.co_name + format_location(code.co_filename, frame.f_lineno)
        if is_user_file(code.co_filename):
            own_lines.insert(0, line)
        elif "site-packages" in code.co_filename and not is_vicinal_file(code.co_filename):
            installed_lines.insert(0, line)
        coroutine = getattr(coroutine, "cr_await", None)
    return ", called from ".join((own_lines or installed_lines)[:_MAX_NAMED_CALLS]) or None


def locate_waits(main: object, tasks: Iterable[object]) -> str | None:
    """Return where an agent's main coroutine waits, with a further line for those of its other tasks."""
    first = locate_wait(main)
    others = sorted({place for place in map(locate_wait, tasks) if place and place != first})
    if len(others) > _MAX_NAMED_TASKS:
        others[_MAX_NAMED_TASKS:] = [f"each of {format_count(len(others) - _MAX_NAMED_TASKS, 'more place')}"]
    return "\n  and a task in ".join([first, *others] if first else others) or None


def describe_waits(waits: Mapping[str, object]) -> list[str]:
    """Return a sentence for each place at which agents wait.

    Args:
        waits: agent -> the result of ``locate_waits``, in the order in which to name the agents.
    """
    agents_by_place: dict[str, list[str]] = {}
    for agent, place in waits.items():
        if isinstance(place, str):
            agents_by_place.setdefault(place, []).append(agent)
    return [f"{_name_waiting(agents)} in {place}" for place, agents in agents_by_place.items()]


def describe_reported_waits(reports: Mapping[str, Mapping[str, object]]) -> list[str]:
    """Return the sentences of ``describe_waits`` for the agents' final reports."""
    return describe_waits({agent: reports[agent].get("waits_in") for agent in sorted(reports)})


def _name_waiting(agents: list[str]) -> str:
    if len(agents) == 1:
        return f"agent {agents[0]} waits"
    if len(agents) > _MAX_NAMED_AGENTS:
        return f"agents {format_name_list(agents, _MAX_NAMED_AGENTS)} wait"
    return f"agents {', '.join(agents[:-1])} and {agents[-1]} wait"
