"""What the agents of a user's function have returned, as its result holds it."""

from collections.abc import Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Any

from vicinal._functions.result_keys import RESULT_TYPES
from vicinal._results.judge.outcome_table import NodeKeyedDict, index_by_node
from vicinal._results.record.run_files.stored_arrays import explain_array_errors
from vicinal.node._arrays import references
from vicinal.node._arrays.array_file import ArrayFile
from vicinal.node._user_code.classes import find_class
from vicinal.node._user_code.given_code import GIVEN_CODE, GivenCode
from vicinal.node._values.plain import holds_infinity, restore_types
from vicinal.node.protocol._measuring.measurement_names import MAX_RECORDED_ENTRIES
from vicinal.node.protocol.plain_data import to_plain_data

if TYPE_CHECKING:
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

# The numbers of a user's function that have an entry for each agent.
_NUMBERS_BY_AGENT = ("values", "states", "expected", "final_errors", "judged_estimates", "returned_after")


class ReturnedValues(NodeKeyedDict):
    """A value for each agent, as JSON data by id, with a bound reference for each array.

    ``ids`` has the graph's order.
    """

    def __init__(self, values: Any = (), ids: Mapping[Any, str] | None = None, types: Any = None) -> None:
        super().__init__(values, ids)
        self._types = types or {}
        self._code = GivenCode()  # the values are rebuilt only when they are read, after the call
        if (code := GIVEN_CODE.get()) is not None:
            self._code.message_classes = code.message_classes

    def __deepcopy__(self, memo: dict[int, object]) -> ReturnedValues:
        with self._code.use():
            return ReturnedValues(to_plain_data(dict(self)), self._ids, self._types)

    def __getstate__(self) -> dict[str, Any]:
        """Leave out values whose class pickle cannot find by its name. The copy rebuilds them."""
        state = dict(vars(self))
        if state.pop("_has_redefined_classes", False):
            state.pop("loaded", None)
        return state

    @cached_property
    def loaded(self) -> dict[Any, Any]:
        """The values by node, as the agents had them.

        Raises:
            UserError: if an array's file is missing, damaged or altered.
        """
        with explain_array_errors():
            values = references.convert_files(self, ArrayFile.read)
        ids = self._ids.items()
        classes = self._code.message_classes.items()
        self._has_redefined_classes = any(find_class(name) is not cls for name, cls in classes)
        with self._code.use():
            return {node: restore_types(values[i], self._types.get(i)) for node, i in ids if i in values}


def index_numbers(numbers: dict[str, Any], loaded: LoadedScenario) -> dict[str, Any]:
    """Return a result's numbers, in which the values of agents can be looked up by node and hold arrays."""
    # A run that was stored without its nodes has only their names.
    names = {agent: agent for agent in loaded.agents} | loaded.labels
    nodes = loaded.nodes or names
    if not loaded._runs_function:
        return index_by_node(numbers, nodes)
    ids = {node: agent for agent, node in nodes.items()}
    types = numbers.get(RESULT_TYPES, {})
    by_agent = numbers.keys() & _NUMBERS_BY_AGENT
    return numbers | {name: ReturnedValues(numbers[name], ids, types.get(name)) for name in by_agent}


def summarise_returned_arrays(numbers: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a result's numbers with return values that a table can show."""
    if not isinstance(values := numbers.get("values"), ReturnedValues):
        return numbers
    shown = references.summarise_arrays(values, MAX_RECORDED_ENTRIES)
    for agent, types in numbers.get(RESULT_TYPES, {}).get("values", {}).items():
        if holds_infinity(types):
            shown[agent] = _read_infinities(shown[agent])
    return {**numbers, "values": shown}


def _read_infinities(plain: Any) -> Any:
    if isinstance(plain, dict):
        return {name: _read_infinities(item) for name, item in plain.items()}
    if isinstance(plain, list):
        return [*map(_read_infinities, plain)]
    return float(plain) if plain in ("inf", "-inf") else plain
