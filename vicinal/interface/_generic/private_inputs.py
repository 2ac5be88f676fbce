"""The default environment, in which the scenario lists one private input per agent."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, TypeVar, get_args, get_origin

from pydantic import Field, PydanticUserError, TypeAdapter, ValidationError

from vicinal.interface import plugins
from vicinal.interface.direct import DirectMechanism, instantiate_mechanism
from vicinal.interface.environment import Environment
from vicinal.interface.errors import Invalid, find_agent_entry_problems, format_for_error, invalid
from vicinal.interface.mechanism import PRIVATE_INPUTS
from vicinal.interface.section import Section

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

    import networkx as nx

    from vicinal.interface.game import Amounts, Game, PrivateInput
    from vicinal.node.protocol import AgentId
    from vicinal.topologies.model import Scenario

_KEY = "environment.values"


class PrivateInputsSection(Section):
    """The private input of every agent."""

    kind: str = Field(description=f'"{PRIVATE_INPUTS}"')
    values: dict[str, Any] = Field(description="a table: agent id = the agent's private input")


class PrivateInputs(Environment):
    """The environment that gives each agent its input from the scenario as ``config.private["value"]``. It
    has no utility function of its own; a ``DirectMechanism`` supplies one.
    """

    kind = PRIVATE_INPUTS
    section = PrivateInputsSection
    agent_table = _KEY

    def build(self, spec: Scenario, graph: nx.DiGraph, folder: Path) -> dict[AgentId, PrivateInput]:
        values = spec.environment.values
        if problems := find_agent_entry_problems(_KEY, values, list(graph), "an input"):
            raise Invalid(*problems)
        mechanism = plugins.load_mechanism(spec.mechanism.name)
        try:
            adapter = TypeAdapter(_find_input_type(type(mechanism)))
        except PydanticUserError as error:
            raise invalid(
                "mechanism.name", error.message, "an input type that pydantic can validate"
            ) from None
        inputs: dict[AgentId, PrivateInput] = {
            i: {"value": _validate_private_input(adapter, i, values[i])} for i in graph
        }
        return mechanism._prepare_inputs(spec, inputs) if isinstance(mechanism, DirectMechanism) else inputs

    def resolve(self, spec: Scenario, own: Mapping[AgentId, PrivateInput]) -> dict[str, object]:
        return {"environment": {"kind": self.kind, "values": {i: x["value"] for i, x in own.items()}}}

    def describe_private_input(self, own: PrivateInput) -> tuple[str, Mapping[str, object]]:
        return super().describe_private_input({"value": own["value"]})

    def optimum(self, game: Game) -> Amounts | None:
        if "class" not in game.rules:
            return None
        return instantiate_mechanism(game.rules).optimum({i: x["value"] for i, x in game.private.items()})

    def utilities_of_allocation(self, game: Game, amounts: Amounts) -> Mapping[AgentId, float]:
        if "class" not in game.rules:
            return super().utilities_of_allocation(game, amounts)
        mechanism = instantiate_mechanism(game.rules)
        return {i: float(mechanism.utility(game.private[i]["value"], x)) for i, x in amounts.items()}


def _find_input_type(mechanism: type) -> Any:
    """Return the type of private input that a mechanism declares by subclassing ``DirectMechanism[T]``, or
    ``Any`` if it declares none.
    """
    for owner in mechanism.__mro__:
        for base in vars(owner).get("__orig_bases__", ()):
            direct = DirectMechanism in getattr(get_origin(base), "__mro__", ())
            if direct and not isinstance(get_args(base)[0], TypeVar):
                return get_args(base)[0]
    return Any


def _validate_private_input(adapter: TypeAdapter[Any], agent: AgentId, value: Any) -> Any:
    """Check the type of an agent's private input and return the input as JSON data, or raise ``Invalid``."""
    try:
        text = json.dumps(value, allow_nan=False)
    except (TypeError, ValueError):
        raise invalid(
            f"{_KEY}.{agent}", f"got {format_for_error(value)}", "finite numbers, text, lists or tables"
        ) from None
    try:
        return adapter.dump_python(adapter.validate_json(text, strict=True), mode="json")
    except ValidationError as error:
        first = error.errors()[0]
        key = ".".join(map(str, (_KEY, agent, *first["loc"])))
        if first["type"] == "missing":
            raise invalid(key, "missing", "a value") from None
        raise invalid(
            key, f"got {format_for_error(first['input'])}", first["msg"].removeprefix("Input should be ")
        ) from None
