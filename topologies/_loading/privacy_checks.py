"""Refuse scenarios in which masked sums would not hide the agents' terms, or would not be exact."""

from typing import TYPE_CHECKING

from vicinal._base.spelling import format_count
from vicinal.interface._declarations.masking import MaskingSupport, is_masked, masking_conflict
from vicinal.interface._declarations.overrides import PROTOCOL_MEMBERS, is_outdated
from vicinal.interface.errors import format_got, invalid
from vicinal.interface.plugins import load_mechanism
from vicinal.node._privacy.keyring import MAX_MASKED_AGENTS, MIN_PARTICIPANTS
from vicinal.node._privacy.requirement import describe_missing_cryptography
from vicinal.node._user_code.imports import import_object

if TYPE_CHECKING:
    import networkx as nx

    from vicinal.topologies.model import Scenario

_COVERED = '"summary" (private and public goods), "clearing" or "consensus"'


def load_masking_support(scenario: Scenario) -> MaskingSupport:
    """Return the mechanism's conditions for masked sums, or raise ``Invalid`` if it does not support them."""
    mechanism = load_mechanism(scenario.mechanism.name)
    if mechanism._masking_support is None or is_outdated(mechanism, "_masking_support", PROTOCOL_MEMBERS):
        raise masking_conflict("mechanism.name", format_got(scenario.mechanism.name), _COVERED)
    support: MaskingSupport = import_object(mechanism._masking_support)()
    return support


def describe_masked_exposure(scenario: Scenario, graph: nx.DiGraph) -> list[str]:
    """Return a notice for each masked total that covers too few agents. Without masks there are none."""
    return load_masking_support(scenario).describe_exposure(scenario, graph) if is_masked(scenario) else []


def check_masked_settings(scenario: Scenario) -> Scenario:
    """Check the sections of a masked scenario, and return it with ``record.every = 0``."""
    support = load_masking_support(scenario)
    if (payments := getattr(scenario.mechanism, "payments", None)) not in (None, "market"):
        reason = "totals with and without an agent would reveal its term"
        raise masking_conflict("mechanism.payments", format_got(payments), '"market"', reason)
    if scenario.synchrony.mode != "rounds":
        raise masking_conflict("synchrony.mode", format_got(scenario.synchrony.mode), '"rounds"')
    if scenario.record.every and "every" in scenario.record.model_fields_set:
        reason = "measurements would go through the broker"
        raise masking_conflict("record.every", f"got {scenario.record.every}", "0", reason)
    support.check_settings(scenario)
    if missing := describe_missing_cryptography():
        raise invalid("privacy.sums", 'got "masked"', missing)
    return scenario.model_copy(update={"record": scenario.record.model_copy(update={"every": 0})})


def check_masked_graph(scenario: Scenario, graph: nx.DiGraph, directed: bool) -> None:
    """Check the direction of the edges and the number of agents."""
    assert scenario.privacy is not None
    if directed:
        raise masking_conflict("topology", "is directed", "an undirected graph")
    if not MIN_PARTICIPANTS <= len(graph) <= MAX_MASKED_AGENTS:
        expected = f"{MIN_PARTICIPANTS} to {MAX_MASKED_AGENTS:,} agents"
        raise masking_conflict("topology", f"has {format_count(len(graph), 'agent')}", expected)
    min_participants = scenario.privacy.min_participants
    if min_participants is not None and not MIN_PARTICIPANTS <= min_participants <= len(graph):
        expected = f"{MIN_PARTICIPANTS} to {len(graph)}, the number of agents"
        raise masking_conflict("privacy.min_participants", f"got {min_participants}", expected)
