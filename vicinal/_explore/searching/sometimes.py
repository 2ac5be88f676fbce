"""Watch a run for the situations that a search must reach, such as a change of leader."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.node._async.conditions import evaluate_condition, explain_result
from vicinal.node._user_code.script_objects import function_name

if TYPE_CHECKING:
    from vicinal.node._async.conditions import Condition, Snapshot


def name_conditions(conditions: Iterable[Condition]) -> dict[str, Condition]:
    """Return the conditions by name. Equal names, such as those of lambdas, get a number."""
    named: dict[str, Condition] = {}
    for number, condition in enumerate(conditions, 1):
        name = function_name(condition)
        named[f"{name} {number}" if name in named else name] = condition
    return named


class SituationWatch:
    """Notes which conditions of ``sometimes`` one run meets.

    A condition is met when it returns a true value. Unlike in ``always``, None does not count, because a
    missing key would then pass the search. Each has its own ``memory``, since a replay runs without them.

    Attributes:
        met: the names of those that have been met.
    """

    def __init__(self, conditions: Mapping[str, Condition], snapshot: Snapshot) -> None:
        self.met: list[str] = []
        # The copies share the states, results and history of the run.
        self._waiting = {
            name: (condition, replace(snapshot, memory={})) for name, condition in conditions.items()
        }

    def look(self, now: float, is_too_early: Callable[[Exception], bool]) -> None:
        """Evaluate the conditions that have not been met yet. One whose error ``is_too_early`` is not met."""
        if not self._waiting:
            return
        for name, (condition, snapshot) in list(self._waiting.items()):
            snapshot.now = now
            try:
                result = evaluate_condition(condition, snapshot)
            except Exception as error:
                if is_too_early(error):
                    continue
                error.add_note(f"The condition {name} of `sometimes` raised this at {now:.3f} s.")
                raise
            if result is not None and explain_result(result, snapshot, explain=False) is None:
                self.met.append(name)
                del self._waiting[name]
