"""Read the public configuration file of a standing network, which repeats a mechanism at fixed intervals.
The file is a scenario without private inputs, plus the tables ``decisions``, ``fallback``, ``turns`` and
``keys``. See docs/operation/standing.md.
"""

import copy
import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pydantic import BaseModel, Field, ValidationError

from vicinal._base.spelling import format_count
from vicinal._standing.adapters.base import (
    PRIVATE_KEY_MESSAGE,
    PublicNetwork,
    StandingAdapter,
    check_input_keys,
    require_member,
)
from vicinal._standing.adapters.custom import CustomAdapter
from vicinal._standing.files.keys import check_masked_network, read_public_keys
from vicinal._standing.files.private_inputs import MechanismWithInput
from vicinal._standing.files.series import apply_series, read_series
from vicinal._standing.files.turns import read_turns
from vicinal._standing.member.config import NetworkConfig
from vicinal.interface import plugins
from vicinal.interface.errors import (
    Invalid,
    ScenarioError,
    did_you_mean,
    format_for_error,
    format_got,
    format_key_path,
    format_name_list,
    invalid,
)
from vicinal.interface.section import Section
from vicinal.node._user_code.imports import import_object
from vicinal.topologies import scenario
from vicinal.topologies._graphs.agent_names import name_agent
from vicinal.topologies._loading.first_defaults import refuse_first_defaults
from vicinal.topologies._loading.stored_scenarios import replace_weighted_summary, upgrade_stored_client
from vicinal.topologies._loading.user_classes import name_mechanism_after_function
from vicinal.topologies._sections.overrides import apply_overrides
from vicinal.topologies.model import ExplicitTopology, Scenario, fill_default_plugins

if TYPE_CHECKING:
    import networkx as nx

    from vicinal._standing.member.mechanism_interface import Vector
    from vicinal.topologies._sections.overrides import Overrides
    from vicinal.topologies.model import BrokerSection

_NETWORK_ONLY_KEYS = ("decisions", "fallback", "keys", "revision", "series", "turns")
_REFUSED_KEYS = {
    "utilities": PRIVATE_KEY_MESSAGE,
    "recovery": "no such table: with [fallback], members continue without a silent neighbour after "
    "decisions.grace, and without it, a decision needs all members. For an average of whoever is present, "
    "use vicinal.agents.live_average",
    "faults": "no such table: faults are injected only into single runs",
    "units": "no such table: only the output of single runs shows units",
    "record": "no such table: each member records its decisions in its ledger",
}


class _DecisionsSection(BaseModel):
    """The ``[decisions]`` table of a network file.

    A network file is a scenario without private inputs, ``[recovery]``, ``[faults]``, ``[units]`` or
    ``[record]``. Beside this table, it may have these keys:

    - ``fallback.MEMBER`` is what the member may use without a decision, by default 0. It is a table by
      resource, a list, or one number for each resource that the member uses. The resources are the goods in
      their given order, or the links or limits in alphabetical order.
    - ``keys.MEMBER`` is its public key. Either all members have one, or none.
    - ``turns.groups`` lists groups of members with equal fallback shares and no ``floor`` or ``load``, which
      hold their sum in turn. A member whose share is set to 0 leaves its group, and a group of one is
      dissolved. ``turns.every`` is the seconds of one turn, a multiple of the interval, and by default 3600.
    - ``revision`` and ``series`` are written by ``vicinal network``, to tell old files from new ones.

    A member's private input is a TOML or JSON file, a dict or a utility object. A relay, link or market is a
    member with an empty input. The other inputs depend on the mechanism:

    - Goods take a utility, whose ``floor`` and ``ceiling`` narrow the public ones. With ``[fallback]``, it
      must be a sum over single goods, and a floor lies between 0 and the fallback share.
    - ``unicast``, ``multicast`` and ``linear`` take a utility. Routes, groups and bounds are public.
    - ``clearing`` takes one device, and optionally its own ``tariff``. It has no ``export_price`` or
      ``endowments``, and with fallback shares it does not choose among equally good prices.
    - APEX takes ``scores``, as a list or by name, and for a matching also ``alone``.
    - ``consensus`` and fair sharing take ``value``, and ``dynamic-game`` takes ``type``. An array needs a
      public ``shape``.
    - ``trading-post`` and ``maxmin`` optionally take ``needs``, those of the member's public links that it
      needs now.
    - Two-sided markets take ``valuation``, or ``cost`` and optionally ``capacity``. With ``links = "hub"``,
      the file lists ``players`` with an empty table each.
    - Your own mechanism takes the member's entry of the environment's ``agent_table``: ``value``, or the
      entry's keys. Without an ``agent_table``, updates must keep the input's keys, types and lengths.

    An update replaces top-level keys, and a new ``family`` or ``device`` keeps only ``floor``, ``ceiling``
    and ``tariff``. Only the initial input can name a class or function, which is searched beside its file. An
    update cannot pass new text, such as a file name, to your code.

    With ``[fallback]``, the participants divide the sum of their fallback shares, and other capacity is never
    used. A member pays the price for what it gets beyond its fallback share. If the demands for a good do not
    fit even at ``price_cap``, each member keeps what it demands of its fallback share. The rest is divided in
    proportion to the unmet demands.

    Without ``[fallback]``, a decision's ``result`` is what the agent returns in a single run. It has
    ``allocation_names`` for named goods or alternatives.

    No member sees all inputs. So a problem such as too few suppliers makes the decision fall back, and
    nothing checks the penalty weights of a network mechanism. For ``unicast``, a member's rate must stay
    below limit / coefficient on every link of its route. Your own environment's ``build`` receives copies of
    the owner's entry in place of the others, so one agent's input must not depend on them.

    ``clearing`` plans ``periods`` intervals ahead. Only the first becomes a limit and is paid for.

    - The agent carries a car's ``energy`` and a room's ``start`` forward. Each input with such a value is a
      new reading, unless ``measured`` gives the time of an old one. Moving a future departure keeps the
      estimate. A room can fall below ``low`` by the heat of one ``guard``.
    - Batteries and generators are allowed only without ``[fallback]``, and nothing is then paid or carried
      forward. A ``program`` or ``model`` carries no state, and the decision falls back if it plans to supply.
    - A car that leaves after the end of the plan asks for a proportional part of its energy.
    - ``min_power`` needs a ``price_cap``. With a cap, an impossible request counts as the largest possible
      one. Each car gets a basic amount first, unless the coefficients in one limit differ over threefold.
    - Without a cap, a car gets its energy if a plan that covers all departures is feasible. This assumes that
      the others are cars and constant loads, that no input changes, and that every decision is confirmed. An
      infeasible plan has ``verdict.feasible = false`` and no payments, and is divided like a good at its cap.

    A load that nobody controls can release power by a forecast, which is an input with ``expires``. It must
    bound the load until ``guard`` after every interval that is decided with it. For goods, a forecast is
    ``floor`` and ``ceiling``, in multiples of ``step``. For ``clearing``, it is ``device = "load"``.

    A time series needs a zone, and takes only a number as ``add`` if it repeats. A member's input can hold
    ``values`` or a table of times, but no file. Bare lists and period numbers count from the start of each
    horizon. Every member needs a copy of the network's tariff file. Beyond its ends, the first and last
    prices continue, and a decision's ``result`` has ``tariff_ended``.
    """

    model_config = Section.model_config

    interval: float = Field(gt=0, description="the seconds between two decisions, a number > 0")
    guard: float | None = Field(
        default=None,
        gt=0,
        title="the delay of a rise of a limit, which must cover clock errors and devices' reaction; by "
        "default interval / 6",
        description="a number of seconds > 0",
    )
    grace: float | None = Field(
        default=None,
        gt=0,
        title="the time to wait for a silent neighbour; by default interval / 10",
        description="a number of seconds > 0",
    )
    step: float | None = Field(
        default=None,
        gt=0,
        title="shares are rounded down to multiples of it; by default the fifth digit of the smallest "
        "capacity",
        description="a number > 0, in the unit of the capacity",
    )
    first_decision: int = Field(
        default=0,
        ge=0,
        title="the first decision to which this file applies",
        description="the number of a decision, a whole number >= 0",
    )


@dataclass(frozen=True)
class NetworkFile:
    """A validated network file.

    Attributes:
        config: the configuration that a member needs.
        revision: the file's ``revision``, which counts edits.
        awaits_keys: whether its table ``[keys]`` is still empty, so that no agent may start.
    """

    path: Path
    config: NetworkConfig
    revision: int
    adapter: StandingAdapter = field(repr=False)
    awaits_keys: bool

    @property
    def spec(self) -> Scenario:
        """The scenario's sections. Private inputs in them are placeholders."""
        return self.adapter.spec

    @property
    def graph(self) -> nx.DiGraph:
        """The communication graph, with edges in both directions."""
        return self.adapter.network.graph

    @property
    def broker(self) -> BrokerSection:
        """The ``[broker]`` section, with absolute paths."""
        paths = self.spec.broker.model_dump(include={"ca", "cert", "key"}, exclude_none=True)
        folder = self.path.absolute().parent
        return self.spec.broker.model_copy(update={key: str(folder / path) for key, path in paths.items()})

    def require_clear_settings(self) -> None:
        """Raise ``ScenarioError`` if the file has two readings, as loading does without a ``revision``."""
        with scenario.as_scenario_errors(self.path, {}, {}):
            self.adapter.require_clear_settings()

    def pool(self, member: str, source: object = None) -> MechanismWithInput:
        """Return a ``MechanismWithInput``, which combines the network's mechanism with one member's private
        input.

        Args:
            source: the owner's input: the path of a TOML or JSON file, a mapping, a utility object, or None
                for an empty input. An earlier result passes on its input without reading it again.
        Raises:
            ScenarioError: if the member is unknown or the input is invalid.
        """
        with scenario.as_scenario_errors(self.path, {}, {}):
            require_member("topology", member, self.graph)
        fallback = () if self.config.fallback is None else self.config.fallback[member]
        return MechanismWithInput(self.adapter, member, fallback, source, member in self.config.turns)


def load_network(source: str | Path, overrides: Overrides = ()) -> NetworkFile:
    """Read and validate a network file. ``overrides`` are those of ``load_scenario``.

    Raises:
        ScenarioError: naming the file, the key, the value and what was expected.
    """
    _, data = scenario.read_scenario_file(Path(source))
    return parse_network(Path(source), data, overrides)


def parse_network(
    path: Path, tables: Mapping[str, object], overrides: Overrides = (), *, is_stored: bool = False
) -> NetworkFile:
    """Validate the parsed contents of a network file. Raises the same errors as ``load_network``.

    The file in an operator's folder ``is_stored``. So that it can be updated, it may have settings that new
    files may not, such as ``defaults = 1``.
    """
    data = copy.deepcopy(dict(tables))
    if is_stored or "revision" in data:  # vicinal has written it
        upgrade_stored_client(data)
    if is_stored:
        replace_weighted_summary(data)
    origins = apply_overrides(data, overrides)
    with scenario.as_scenario_errors(path, data, origins):
        if not is_stored:
            refuse_first_defaults(data.get("defaults"))
        _refuse_agent_functions(data, path.parent)
        for key, expected in _REFUSED_KEYS.items():
            if key in data:
                raise invalid(key, "given", expected)
        check_input_keys(
            data,
            (),
            [key for key in (*Scenario.model_fields, *_NETWORK_ONLY_KEYS) if key not in _REFUSED_KEYS],
        )
        decisions = _read_decisions(data.pop("decisions", {}))
        is_issued = "revision" in data
        shares, revision = data.pop("fallback", None), data.pop("revision", 0)
        key_table = data.pop("keys", None)
        if type(revision) is not int or not 0 <= revision <= 2**53:  # a roll call compares them as floats
            raise invalid("revision", format_got(revision), "a whole number >= 0, up to 2^53")
        turns_table, series = data.pop("turns", None), read_series(data.pop("series", None))
        adapter = _create_adapter(path, data, decisions, pooled=shares is not None)
        if not is_issued:
            adapter.require_clear_settings()
        capacities = {} if shares is None else adapter.list_capacities()
        fallback = None if shares is None else _read_fallback_shares(shares, adapter)
        turns = {} if turns_table is None else read_turns(turns_table, fallback, decisions.interval)
        for member in turns:
            try:
                adapter.check_fallback(member, (0.0,) * len(capacities))
            except Invalid:
                got = f"has {member}, whose floor needs a share at all times"
                raise invalid("turns.groups", got, "members that can do with 0 between turns") from None
        graph = adapter.network.graph
        settings = adapter.public_settings()
        step = adapter.step
        keys = read_public_keys(key_table, [*graph])
        check_masked_network(adapter.spec, has_keys=keys is not None)
    try:
        config = NetworkConfig(
            name=str(adapter.spec.name),
            rules={**adapter.rules, "environment": settings},
            neighbours={member: tuple(sorted(graph[member])) for member in graph},
            fallback=fallback,
            capacity=tuple(capacities.values()),
            interval=decisions.interval,
            guard=adapter.network.guard,
            grace=decisions.grace or decisions.interval / 10,
            step=step,
            resources=tuple(capacities),
            first_decision=decisions.first_decision,
            keys=keys,
            turns=turns,
            revision=revision,
            names=_name_members(adapter.network),
        )
    except ValueError as error:
        raise ScenarioError(f"{path}: {error}") from None
    return NetworkFile(path, apply_series(config, series), revision, adapter, awaits_keys=key_table == {})


def _name_members(network: PublicNetwork) -> dict[str, str]:
    """Return the name that the listed graph or the graph's file gives a member, where its id differs."""
    topology = network.spec.topology
    nodes = topology.labels if isinstance(topology, ExplicitTopology) else network.built.nodes
    names = {member: name_agent(member, nodes) for member in network.graph}
    return {member: name for member, name in names.items() if name != member}


def _refuse_agent_functions(tables: Mapping[str, object], folder: Path) -> None:
    section = tables.get("mechanism")
    if not isinstance(section, dict):
        return
    completed: dict[str, Any] = {**tables, "mechanism": dict(section), "synchrony": {}}
    name_mechanism_after_function(completed, folder)
    name = completed["mechanism"].get("name")
    if plugins.names_async_agents(name):
        expected = "a mechanism, because async agents make no repeated decision; use vicinal compose"
    elif name == "protocol":
        expected = (
            "a mechanism, because a protocol function declares no outcome to decide on; wrap it in a "
            "DirectMechanism, or run it once with vicinal deploy machines"
        )
    else:
        return
    key = "name" if "name" in section else "agent"
    raise invalid(f"mechanism.{key}", format_got(section.get(key)), expected)


def _read_decisions(table: object) -> _DecisionsSection:
    if not isinstance(table, dict):
        raise invalid("decisions", format_got(table), "a table with interval")
    check_input_keys(table, (), _DecisionsSection.model_fields, within="decisions")
    try:
        return _DecisionsSection.model_validate(table)
    except ValidationError as error:
        key = str(error.errors()[0]["loc"][0])
        got = format_got(table[key]) if key in table else "missing"
        raise invalid(f"decisions.{key}", got, str(_DecisionsSection.model_fields[key].description)) from None


def _create_adapter(
    path: Path, data: dict[str, Any], decisions: _DecisionsSection, *, pooled: bool
) -> StandingAdapter:
    """Validate the scenario sections of a network file, and return the ``StandingAdapter`` for its
    environment. Missing settings are added to ``data`` in place.
    """
    data.setdefault("name", scenario.default_name(path))
    data.setdefault("environment", {})
    scenario.import_user_plugins(data, path.parent)
    data.update(fill_default_plugins(data))
    section = data["environment"]
    try:
        environment = plugins.environment(section.get("kind", plugins.DEFAULT_PLUGIN_NAME))
        mechanism = plugins.load_mechanism(data["mechanism"]["name"])
    except AttributeError, KeyError, TypeError:
        Scenario.model_validate(data)  # reports the malformed table or the unknown name
        raise
    name = mechanism.standing_adapter_path or environment.standing_adapter_path
    adapter_class: type[StandingAdapter] = import_object(name) if name else CustomAdapter
    for key in adapter_class.private_keys:
        if key in section:
            raise invalid(f"environment.{key}", "given", PRIVATE_KEY_MESSAGE)
    written = copy.deepcopy(section)
    adapter_class.fill_required_keys(section, environment, pooled=pooled)
    public_scenario, built = scenario.resolve_public(data, path.parent)
    if public_scenario.synchrony.mode != "rounds":
        raise invalid(
            "synchrony.mode",
            format_got(public_scenario.synchrony.mode),
            '"rounds" in a standing network',
        )
    if built.directed:
        raise invalid("topology", "is directed", "an undirected graph, because votes travel both ways")
    guard = decisions.guard or decisions.interval / 6
    adapter = adapter_class(
        PublicNetwork(
            written,
            data,
            public_scenario,
            built,
            path.parent,
            decisions.interval,
            guard,
            decisions.step,
            pooled,
        )
    )
    adapter.check_public_settings()
    return adapter


def _read_fallback_shares(table: object, adapter: StandingAdapter) -> dict[str, Vector]:
    """Return the share of each resource that each member may use when no decision is reached. Members that
    the ``[fallback]`` table omits get 0.
    """
    graph, capacities = adapter.network.graph, adapter.list_capacities()
    if not isinstance(table, dict):
        raise invalid("fallback", format_got(table), "a table: member = its share without a decision")
    shares: dict[str, Vector] = dict.fromkeys(graph, (0.0,) * len(capacities))
    for member, amounts in table.items():
        key = format_key_path(("fallback", member))
        require_member(key, member, graph)
        if isinstance(amounts, list):
            if len(amounts) != len(capacities):
                raise invalid(
                    key,
                    f"got {format_count(len(amounts), 'number')}",
                    f"one for each of {format_name_list([*capacities])}",
                )
            amounts = dict(zip(capacities, amounts, strict=True))
        elif not isinstance(amounts, dict):
            amounts = dict.fromkeys(adapter.list_resources(member), amounts)
        for name, share in amounts.items():
            if name not in capacities:
                expected = f"one of {format_name_list([*capacities])}{did_you_mean(name, capacities)}"
                raise invalid(key, f"no shared resource {format_for_error(name)}", expected)
            if type(share) not in (int, float) or not 0 <= share < math.inf:
                raise invalid(key, format_got(share), "a finite number >= 0")
        shares[member] = tuple(float(amounts.get(name, 0.0)) for name in capacities)
    for member, share in shares.items():
        adapter.check_fallback(member, share)
    return shares
