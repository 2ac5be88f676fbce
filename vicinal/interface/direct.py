"""Define a mechanism with one class: its protocol, the agents' utility and, optionally, the optimum."""

import copy
import math
from collections.abc import Callable, Generator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar, cast

from vicinal.interface._agents.message_copies import copy_if_mutable, copy_received
from vicinal.interface._agents.stored_protocols import current_protocol_path, stored_protocol_name
from vicinal.interface._declarations.tuple_settings import find_tuples, with_tuple_at
from vicinal.interface._false_inputs.input_changes import collect_numbers
from vicinal.interface.deviations import DeviationModel
from vicinal.interface.footprint import Footprint, ProblemSize
from vicinal.interface.mechanism import Mechanism
from vicinal.interface.outcome import AgentResult, Column, OutcomeSpec
from vicinal.interface.strategies import STRATEGIES, Strategy
from vicinal.node._user_code.imports import import_object
from vicinal.node._user_code.script_objects import find_script_path
from vicinal.node._values.encoder import Encoder
from vicinal.node.consensus.spanning_tree import require_parent_listens
from vicinal.node.consensus.survey import survey
from vicinal.node.protocol._contract import locate_definition, require_say, start_protocol
from vicinal.node.protocol._rules.function_inputs import UTILITY_FUNCTION_KEY, names_utility_function
from vicinal.node.protocol._rules.wire_format import wire_format_of
from vicinal.node.protocol.errors import AgentError

if TYPE_CHECKING:
    from vicinal.interface.deviations import Payoff
    from vicinal.interface.game import Amounts, Game, PrivateInput, Results, Rules
    from vicinal.node.protocol import AgentConfig, AgentId, Heard, Protocol, Routes, Say
    from vicinal.topologies.model import Scenario

_ENTRY_POINT = "vicinal.interface.direct:run_agent"


class MisreportDeviations(DeviationModel):
    """Deviations in which an agent follows the protocol, but multiplies its private input by a factor."""

    protocol = _ENTRY_POINT

    @property
    def strategies(self) -> Mapping[str, type[Any]]:
        return {name: STRATEGIES[name] for name in ("scale", "exaggerate")}

    def unilateral_payoffs(
        self, game: Game, results: Results, agents: Sequence[AgentId]
    ) -> Mapping[AgentId, Payoff]:
        return {agent: partial(self._compute_payoff, game, agent) for agent in agents}

    @staticmethod
    def _compute_payoff(game: Game, agent: AgentId, strategy: Strategy, round_: int) -> float:
        """Return an agent's true payoff if it misreports while all other agents report truthfully."""
        from vicinal.interface._agents.simulation import simulate_game
        from vicinal.interface._run_data.json_values import flatten_numbers

        result = simulate_game(
            game, lambda config: run_agent(config, None, strategy if config.agent == agent else None)
        )[agent]
        mechanism = instantiate_mechanism(game.rules)
        outcome = mechanism.outcome
        assert outcome is not None
        assert outcome.allocation is not None
        amounts = flatten_numbers(getattr(result, outcome.allocation.name)) or []
        payment = 0.0 if outcome.payment is None else getattr(result, outcome.payment.name)
        return float(mechanism.utility(read_private_input(game.private[agent]["value"]), amounts) - payment)


def _allow_other_parameter_names[*Parameters, T](
    method: Callable[[*Parameters], T],
) -> Callable[[*Parameters], T]:
    """Tell type checkers that a method is called by position, so that overrides may rename its parameters."""
    return method


class DirectMechanism[T](Mechanism):
    """A mechanism in which each agent runs one protocol on a private input of type ``T``.

    Implement ``protocol`` and ``utility``, and declare in ``claims`` what the mechanism guarantees. Without
    claims, a run is checked for efficiency if there is an ``optimum``. The scenario gives the inputs in
    ``environment.values``, where they are validated against ``T``: a number, a list, a dict, a ``TypedDict``
    or a dataclass. ``private`` also takes instances. Either way, records reach the methods as dicts.
    Annotated attributes, such as ``reserve: float = 0.0``, become keys of ``[mechanism]``. An array arrives
    as a tuple where the annotation says so.

    If ``T`` is ``Callable`` or ``Any``, the inputs in ``utilities`` or ``private`` may be functions, which
    the methods then get. A scenario, and ``misreport``, have such an input as
    ``{ utility_function = "module:function", times = 1.0 }``. A liar changes ``times``, which multiplies it.

    Agents import the subclass, so its module must not import pydantic, networkx or pyarrow at the top.

    Inputs can be drawn from the seed, with ``{ uniform = [0.0, 10.0] }``, ``{ integers = [1, 6] }`` (both
    ends included) or ``{ choice = [2.0, 5.0] }``. For random records, give a draw for each field in
    ``environment.values.each``. With ``utilities.file``, the columns of a table become the fields of a record
    or dict, and otherwise a list.

    Such a mechanism cannot use VCG payments, masked sums or asynchronous mode. From Python, pass its
    attributes as ``rules``. The argument of ``checks`` has ``allocation`` and ``payment`` by agent and, if
    the class has ``optimum``, ``welfare`` and ``optimal_welfare``.

    Examples:
        A second-price auction between two neighbours:

        >>> import vicinal
        >>> from vicinal.mechanisms import Allocation, DirectMechanism, Say
        >>> class SecondPrice(DirectMechanism[float]):
        ...     def protocol(self, agent, bid, routes):
        ...         heard = yield Say(bid)
        ...         ((rival, rival_bid),) = heard.broadcasts.items()
        ...         if (bid, agent) > (rival_bid, rival):
        ...             return Allocation([1.0], payment=rival_bid)
        ...         return Allocation([0.0])
        ...
        ...     def utility(self, value, allocation):
        ...         return value * allocation[0]
        >>> values = {"ann": 6.0, "ben": 4.0}
        >>> result = vicinal.run([("ann", "ben")], SecondPrice, private=values, lockstep=True)
        >>> result.outcome_table.rows["ann"]
        {'allocation': [1.0], 'payment': 4.0}
    """

    protocols: ClassVar[Mapping[str, str]] = {"rounds": _ENTRY_POINT}
    outcome: ClassVar[OutcomeSpec | None] = OutcomeSpec(payment=Column("payment"))
    deviations: ClassVar[DeviationModel | None] = MisreportDeviations()
    stop_text = "finished"
    # This is set only on an agent's instance of the mechanism. The runner has a separate instance without it.
    _agent_config: AgentConfig

    @_allow_other_parameter_names
    def protocol(self, agent: AgentId, private: T, routes: Routes) -> Generator[Say, Heard, AgentResult]:
        """Run one agent and return its result, usually an ``Allocation``.

        All agents must return in the same round.

        Args:
            agent: the agent's id.
            private: the agent's private input, or its misreport under ``vicinal deviate``.
            routes: the agent's ``neighbours``, the ids of all ``agents`` and the graph's ``diameter``, which
                the agents discover by messages.
        """
        raise NotImplementedError(f"{type(self).__name__} must implement protocol()")

    @_allow_other_parameter_names
    def utility(self, private: T, allocation: Sequence[float]) -> float:
        """Return the value of an allocation, in money, to an agent with this private input."""
        raise NotImplementedError(f"{type(self).__name__} must implement utility()")

    def optimum(self, private: Mapping[AgentId, T]) -> Amounts | None:
        """Return an allocation that maximises the sum of utilities minus ``allocation_cost``, or None to
        leave efficiency unchecked.
        """
        return None

    def is_feasible(self, private: Mapping[AgentId, T], allocation: Amounts) -> bool | None:
        """Return whether the agents' allocations are possible together, allowing for rounding, or None if
        that is unknown. It is used only if the class declares ``claims``.
        """
        return None

    def outside_utility(self, private: T) -> float:
        """Return the utility, in money, of an agent that does not take part. It is used only if the class
        declares ``claims``.
        """
        return 0.0

    def allocation_cost(self, allocation: Amounts) -> float:
        """Return the cost of providing the agents' allocations, which reduces the welfare and which balanced
        payments cover. It is used only if the class declares ``claims``.
        """
        return 0.0

    def misreport(self, private: T, factor: float) -> T:
        """Return the private input that an agent reports when it overstates by ``factor``. By default,
        multiply every float in the true input by ``factor``.
        """
        return cast("T", _scale_floats(private, factor))

    def _prepare_inputs(self, scenario: Scenario, inputs: dict[str, PrivateInput]) -> dict[str, PrivateInput]:
        """Let a subclass validate or extend the agents' private inputs. By default, return them unchanged."""
        return inputs

    def estimate_footprint(self, spec: Scenario, size: ProblemSize) -> Footprint:
        """Estimate the memory of the routing table that each agent builds before its protocol starts."""
        return Footprint(agent=80 * size.agents, message=size.degree)

    def rules(self, spec: Scenario) -> Rules:
        """Return the settings that all agents share. They include this mechanism's class and parameters,
        so that each agent can create its own instance.
        """
        rules = {
            **super().rules(spec),
            "class": find_script_path(type(self))
            or stored_protocol_name(f"{type(self).__module__}:{type(self).__name__}"),
            "parameters": spec.mechanism.model_dump(mode="json", exclude={"name"}),
        }
        if places := list(find_tuples(dict(spec.mechanism), rules["parameters"])):
            rules["_tuples"] = places
        return rules


def read_private_input(value: Any) -> Any:
    """Return an agent's input as a mechanism's methods get it: a function for the table that names one."""
    if not names_utility_function(value):
        return value
    function, factor = import_object(value[UTILITY_FUNCTION_KEY]), value.get("times", 1.0)
    return function if factor == 1.0 else lambda *amounts: factor * function(*amounts)


def instantiate_mechanism(rules: Mapping[str, Any]) -> DirectMechanism[Any]:
    """Return the mechanism that the public rules name, with its parameters set."""
    mechanism: DirectMechanism[Any] = import_object(current_protocol_path(rules["class"]))()
    parameters = rules["parameters"]
    for place in rules.get("_tuples", ()):
        parameters = with_tuple_at(parameters, place)
    vars(mechanism).update(parameters)
    return mechanism


def run_agent(config: AgentConfig, resume: None = None, strategy: Strategy | None = None) -> Protocol:
    """Discover the communication graph, then run the mechanism's protocol for one agent. After a crash, the
    agent replays both phases from its message log.
    """
    mechanism, private = instantiate_mechanism(config.rules), copy.deepcopy(config.private["value"])
    mechanism._agent_config = config
    if strategy is not None and type(strategy) is not Strategy:  # the base class is the honest strategy
        if type(strategy) not in MisreportDeviations().strategies.values():
            raise ValueError(f"{config.rules['mechanism']} supports only the strategies scale and exaggerate")
        private = mechanism.misreport(private, strategy.size)
    routes = yield from survey(config.agent)
    protocol = start_protocol(mechanism.protocol, config.agent, read_private_input(private), routes)
    result, rounds = yield from _run_counting_rounds(protocol, config, routes)
    if not isinstance(result, AgentResult):
        raise TypeError(
            f"protocol() returned {result!r}; expected an Allocation or another AgentResult"
            f"{locate_definition(mechanism.protocol)}"
        )
    for column in mechanism.outcome.columns if mechanism.outcome else ():
        if not all(map(math.isfinite, collect_numbers(value := getattr(result, column.name, None)))):
            shown = list(value) if isinstance(value, tuple) else value
            raise AgentError(
                f"agent {config.agent} returned {column.name} = {shown}; expected finite numbers"
            )
    return replace(result, agents=len(routes.agents), diameter=routes.diameter, play_rounds=rounds)


def _run_counting_rounds(
    protocol: Protocol, config: AgentConfig, routes: Routes
) -> Generator[Say, Heard, tuple[object, int]]:
    """Run a protocol, and return its result and its number of rounds."""
    rounds = 0
    tables = ("to", "record") if config.record_every else ("to",)
    encoder = Encoder("store", wire_format_of(config))
    try:
        say = next(protocol)
        while True:
            require_say(say, protocol, tables)
            require_parent_listens(say, config, routes.agents[0])
            heard = yield copy_if_mutable(say, encoder)
            rounds += 1 + heard.skipped
            say = protocol.send(copy_received(heard))
    except StopIteration as stop:
        return stop.value, rounds


def _scale_floats(value: object, factor: float) -> object:
    if isinstance(value, dict):
        return {key: _scale_floats(item, factor) for key, item in value.items()}
    if isinstance(value, list):
        return [_scale_floats(item, factor) for item in value]
    return value * factor if isinstance(value, float) else value
