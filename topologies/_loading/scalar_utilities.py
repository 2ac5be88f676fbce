"""Read utilities of one amount, which are written alike for goods, networks and markets."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Self

from pydantic import model_serializer, model_validator

from vicinal.interface._declarations.utility_parameters import infer_utility_family, is_scalar_utility
from vicinal.interface.environment import Environment
from vicinal.interface.errors import format_got, invalid, invalid_from_message
from vicinal.interface.section import Section
from vicinal.node._user_code.loop_variables import check_loop_variables
from vicinal.node.protocol._rules.utility_tables import find_code_names, list_utility_functions
from vicinal.topologies._sections.value_types import NO_FLOOR

if TYPE_CHECKING:
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario


class ScalarUtilityEnvironment(Environment):
    """An environment that takes functions and textbook families as utilities."""

    def _list_notices(self, loaded: LoadedScenario) -> Iterable[str]:
        return check_loop_variables(
            {i: list_utility_functions(private) for i, private in loaded.private.items()}
        )


class ScalarUtilitySection(Section):
    """A table that may hold a utility of one amount in place of its fields, whose keys the user chooses."""

    _utility: dict[str, Any] | None = None

    @classmethod
    def _is_utility(cls, data: dict[str, Any]) -> bool:
        return "function" in data or "class" in data

    @model_validator(mode="wrap")
    @classmethod
    def _keep_utility(cls, data: Any, validate: Callable[[Any], Self]) -> Self:
        if not (isinstance(data, dict) and cls._is_utility(data)):
            return validate(data)
        section = cls.model_construct()
        section._utility = data
        return section

    @model_serializer(mode="wrap")
    def _dump_utility(self, dump: Callable[[Self], Any]) -> Any:
        return dict(self._utility or dump(self))


def complete_utility(key: str, utility: Mapping[str, Any], goods: int = 1) -> dict[str, Any]:
    """Return a utility with its family and defaults, or raise ``Invalid`` for a value of the wrong type.

    With several goods, a family's parameter may have a number for each.
    """
    family = "custom" if "class" in utility else infer_utility_family(utility)
    if "class" not in utility and ("function" in utility) != (family == "function"):
        raise invalid(f"{key}.family", format_got(family), "either a family or a function")
    defaults = {"function": {"times": 1.0}, "custom": {}, "quadratic": {}}.get(str(family), {"s": 1.0})
    table: dict[str, Any] = {**defaults, **utility}
    table.pop("family", None)
    for name, value in table.items():
        if name in ("floor", "ceiling"):
            raise invalid(f"{key}.{name}", "given", "bounds in [environment]")
        is_sampled = isinstance(value, dict) and "uniform" in value
        if goods > 1 and family != "function" and isinstance(value, list | tuple):
            if len(value) != goods or any(type(number) not in (int, float) for number in value):
                raise invalid(f"{key}.{name}", format_got(value), f"one number, or {goods}: one per good")
            table[name] = list(map(float, value))
        elif is_sampled or name in defaults or family not in ("function", "custom"):
            if type(value) not in (int, float):
                raise invalid(f"{key}.{name}", format_got(value), "one number, which cannot be sampled")
            table[name] = float(value)
    return {"family": family, **table}


def list_utility_code(utilities: Mapping[str, Mapping[str, Any] | None]) -> dict[str, str]:
    """Return scenario key -> ``module:name``, once for each function in these utilities, by their keys."""
    keys: dict[str, str] = {}
    for key, utility in utilities.items():
        for name, path in find_code_names(utility or {}).items():
            keys.setdefault(path, f"{key}.{name}")
    return {key: path for path, key in keys.items()}


def place_utilities(
    data: dict[str, Any], environment: Environment, agents: Callable[[], Iterable[str]]
) -> None:
    """Move ``[utilities]`` to the environment's table of agents. Keys beside ``agents`` apply to all.

    Args:
        agents: lists the graph's agents, for a section that names none.
    """
    common = dict(data["utilities"])
    if common.get("family") in ("mixed", "function"):
        del common["family"]
    listed = common.pop("agents", None)
    if listed is None and is_scalar_utility(common) and not (listed := {agent: {} for agent in agents()}):
        raise invalid("utilities.agents", "missing", "a table for each agent, which may be empty")
    if not isinstance(listed, dict) or not all(isinstance(row, dict) for row in listed.values()):
        return  # validation reports what is malformed
    rows = {agent: common | row for agent, row in listed.items()}
    if any(map(is_scalar_utility, rows.values())):
        for key in sorted(set(common).intersection(*listed.values())):
            raise invalid(f"utilities.{key}", "every agent has its own", f"utilities.agents.NAME.{key}")
    if not environment.takes_utilities:
        table = data
        for key in str(environment.agent_table).split("."):
            if not isinstance(inner := table.get(key, {}), dict):
                return
            table[key] = dict(inner)
            table = table[key]
        if twice := sorted(table.keys() & rows.keys()):
            raise invalid(f"utilities.agents.{twice[0]}", f"also in {environment.agent_table}", "one of them")
        table |= rows
        del data["utilities"]
    elif any(map(is_scalar_utility, rows.values())):
        for row in rows.values():
            row.setdefault("family", "custom" if "class" in row else infer_utility_family(row) or "quadratic")
        data["utilities"] = {"family": "mixed", "agents": rows}
        if "capacities" in data.get("environment", ()):
            section = data["environment"] = {"floor": 0.0} | data["environment"]
            if section["floor"] == NO_FLOOR and all(map(is_scalar_utility, rows.values())):
                section["floor"] = 0.0  # nobody could sell, since these utilities begin at 0


@contextmanager
def blame_utility(agent: str, key: str = "utilities") -> Iterator[None]:
    """Turn a ``ValueError`` about an agent's utility into an error in the scenario."""
    try:
        yield
    except ValueError as error:
        raise invalid_from_message(key, f"agent {agent}: {error}", "parameters in range") from None
