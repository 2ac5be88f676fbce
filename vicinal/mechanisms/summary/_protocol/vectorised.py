"""The vectorised form of ``run_summary_agent``. It keeps the messages of many agents in one array.

Messages and results are bit-identical to those of that protocol, so sums must be taken in the same order. The
tree is built by one protocol per agent, unless ``start_whole_network`` applies.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.game._stalls import mark_if_stalled, sufficient_rounds
from vicinal.mechanisms.game.vectorised import VectorisedPlaySetup, estimate_message_bytes, play_vectorised
from vicinal.mechanisms.goods._protocol.agent import utility_of
from vicinal.mechanisms.goods._protocol.price_search.protocol import reply_bytes, search_price
from vicinal.mechanisms.summary._protocol.agent import (
    build_convergence_test,
    compute_checked_parameters,
    contract_class_and_share,
    initial_telemetry,
    run_setup_phase,
)
from vicinal.mechanisms.summary._protocol.stacked_messages import StackedMessageIndex, SummaryContractBatch
from vicinal.mechanisms.summary._protocol.weights import stack_parameters
from vicinal.mechanisms.summary._protocol.whole_network import start_whole_network
from vicinal.node.consensus._vectorised.stopping_rules import VectorisedTreeCounters
from vicinal.node.protocol.block import has_only_rules, step_protocols_in_turn
from vicinal.node.utilities.batch import UtilityBatch

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, AgentId
    from vicinal.node.protocol.block import Block

_IMPLEMENTED_RULES = """
    capacities features at_most solver eta learning variant parameters delta unguaranteed own_scales
    stopping.rule stopping.tolerance stopping.scale stopping.max_rounds
"""


def fits(config: AgentConfig) -> bool:
    """Return whether the vectorised implementation supports these rules."""
    return goods_rules(config.rules)["learning"] == "cournot" and has_only_rules(
        config.rules, _IMPLEMENTED_RULES
    )


def longest(config: AgentConfig, agents: int) -> int:
    """Return an upper bound on the size of the agent's messages, in bytes. The bound grows with the number
    of neighbours.
    """
    return estimate_message_bytes(config, len(config.in_neighbours)) + reply_bytes(config)


def block(configs: Mapping[AgentId, AgentConfig]) -> Block:
    """Run the summary mechanism for a group of agents at once. Each agent gets the same result as from the
    per-agent protocol ``run_summary_agent``.

    Args:
        configs: member -> its configuration, which must satisfy ``fits``.

    Raises:
        ProtocolMisaligned: if members stop in different rounds.
        Diverged, ValueError, NoConvergenceGuarantee: see ``run_summary_agent``.
    """
    members = tuple(sorted(configs))
    if (whole_network := start_whole_network({i: configs[i] for i in members})) is not None:
        return (yield from whole_network)
    rules = goods_rules(configs[members[0]].rules)
    utilities = {i: utility_of(configs[i]) for i in members}
    setups = yield from step_protocols_in_turn(
        {i: run_setup_phase(configs[i], utilities[i]) for i in members},
        {i: configs[i].in_neighbours for i in members},
    )
    searches = {
        i: search_price(search_participant)
        for i in members
        if (search_participant := setups[i].search_participant(configs[i], utilities[i]))
    }
    if searches:
        return (yield from step_protocols_in_turn(searches, {i: configs[i].in_neighbours for i in members}))
    first = setups[members[0]]
    rules, tree = first.rules_with_default_scale(rules), first.tree
    try:
        parameters = {i: compute_checked_parameters(setups[i].tree, utilities[i], rules) for i in members}
    except Exception as error:
        # Every agent in the group would raise the same error, so name the first one.
        error.add_note(f"agent {members[0]}, round {tree.rounds} (roles)")
        raise
    all_parameters = list(parameters.values())
    convergence_test = build_convergence_test(all_parameters[0], rules, tree.agents)
    limit = sufficient_rounds(rules, all_parameters[0].bound(tree.diameter), tree.diameter)
    play_setup = VectorisedPlaySetup(
        members,
        "play+tree-counters",
        convergence_test,
        initial_telemetry(all_parameters[0], tree.agents, tree.diameter, convergence_test),
        measured=frozenset(i for i in members if configs[i].record_every),
        max_rounds=limit or rules["stopping"].get("max_rounds"),
    )
    contract_class, share = contract_class_and_share(rules, tree.agents)
    rows = StackedMessageIndex(members, [setups[i].place for i in members], all_parameters)
    contracts = contract_class.of_many(UtilityBatch(utilities), stack_parameters(all_parameters), share)
    if scales := first.derived_scales(rules):
        contracts.penalty = scales.penalty
    batch = SummaryContractBatch(rows, contracts)
    play_results = yield from play_vectorised(
        play_setup, batch, VectorisedTreeCounters({i: setups[i].tree for i in members})
    )
    return {
        i: setups[i].build_result(parameters[i], mark_if_stalled(play_results[i], limit)) for i in members
    }
