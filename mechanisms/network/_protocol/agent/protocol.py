"""The protocol that each agent runs in a network mechanism. The agent discovers the communication graph and
its distance to the other users of its links, then updates prices until all agents agree to stop.

A step follows the algorithm of the papers, without a coordinator. Each agent exchanges quotes with the
members of its links and computes the factor by which demands must be scaled to fit those links. The network
agrees on the smallest factor, which determines each agent's allocation and tax.

The run ends with a settlement. During a step the factor is not yet known, so each agent's guess rho is the
previous step's factor, and taxes with strong balance sum to zero only if the two factors agree. Agents
therefore send the quotes of the final step again, with rho set to the actual factor, which is each agent's
best guess. In the linear mechanism they instead set the demand to the allocation, because balance requires
feasible demands. The allocations do not change, and the taxes sum to zero up to rounding.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.network._protocol.agent.completed_step import (
    CompletedStep,
    iteration_telemetry,
    pack_step,
    unpack_snapshot,
    with_duality_gap,
)
from vicinal.mechanisms.network._protocol.agent.departures import plan_exchange_after_departures
from vicinal.mechanisms.network._protocol.agent.local_problem import build_local_problem, read_price_dynamics
from vicinal.mechanisms.network._protocol.agent.newton_flood import flood_newton_inputs
from vicinal.mechanisms.network._protocol.agent.quote_exchange import (
    ExchangePlan,
    exchange_quotes,
    run_remaining_rounds,
)
from vicinal.mechanisms.network._protocol.contracts.contract import NO_LIMIT
from vicinal.mechanisms.network._protocol.contracts.multicast import Q1, MulticastContract
from vicinal.mechanisms.network._protocol.prices.constraint_price import EXCESS_DEMAND_NOISE
from vicinal.mechanisms.network._protocol.prices.fallback import PriceRuleFallback
from vicinal.mechanisms.network._protocol.prices.taker_factory import create_taker
from vicinal.mechanisms.network._protocol.schema import network_rules
from vicinal.node.consensus.extremes import maximum, minimum
from vicinal.node.consensus.survey import survey
from vicinal.node.protocol import AgentConfig, Heard, Routes, Say

if TYPE_CHECKING:
    from collections.abc import Generator

    from vicinal.mechanisms.network._protocol.contracts.contract import Quote
    from vicinal.mechanisms.network._protocol.prices.price_taker import PriceTaker

Snapshot = tuple[Any, ...]
# A callback that receives a sequence number and the amount of the resource that the agent may now use.
UsageCallback = Callable[[int, float], None]

# Agents give up on a run that makes no progress for STALLED price updates. Progress means that the duality
# gap falls below FALLEN times its best value. All agents know the same gap, so they stop together. Updates by
# the price rule "fast" do not count towards STALLED, because that rule has no convergence proof. A run stalls
# if its tolerance is below rounding error, or if the optimum gives a whole link to one agent (a case that the
# thesis excludes).
STALL_UPDATES, PROGRESS_RATIO = 600, 0.999
# A stricter test of progress, used after agents fall back to provably convergent price updates: the duality
# gap must fall to this fraction of its best value. The usual fraction, FALLEN, could keep a slow run going
# for millions of updates.
_FALLBACK_PROGRESS_RATIO = 0.9
# After this many price updates without progress, agents fall back to a provably convergent price rule. The
# number is large because, if an agent's optimal allocation is at a bound, the duality gap can stay constant
# for hundreds of updates even though the prices are improving.
_CORNER_STALL_UPDATES = 1000
# The stopping rule "observed" ends a run when demand has matched capacity for QUIET_MOVES consecutive price
# updates. A match is a difference below QUIET times the tolerance. One match is not enough, because the
# difference can grow again.
QUIET, QUIET_MOVES = 0.1, 5
# Rounding error can make it impossible to prove a result accurate. An agent concludes this when the duality
# gap is tiny and has not fallen for SETTLED price updates. The gap counts as tiny below BARE * (its rounding
# error) * (number of agents). The agent then reports the status UNPROVABLE instead of 1 (proved), and all
# agents stop without claiming a proof.
BARE, SETTLED, UNPROVABLE = 16.0, 60, 0.5
# Taxes sum to zero only if all payments are refunded. A run may stop once at most this fraction of each
# agent's payments is unrefunded. The fraction is far below the budget balance tolerance (1e-9), because that
# tolerance applies to net taxes, which are smaller than the payments.
MAX_UNREFUNDED_FRACTION = 1e-11


@dataclass(frozen=True, slots=True)
class NetworkAgentResult:
    """One agent's result of a network mechanism.

    Attributes:
        allocation: the agent's amount x_i.
        tax: its tax t_i in the settlement.
        price: the unit price P_i at which it chose its demand.
        demand: its demand y_i in the settlement.
        quotes: its quote on each channel in the settlement.
        factor: the factor that scales the settled demands; bit-identical at all agents.
        agents: the number of agents N found by discovery.
        diameter: the graph's diameter D found by discovery.
        depth: the number of rounds per exchange of quotes, by flooding or convergecast.
        moves: the number of price moves per step.
        steps: the number of steps, each of which takes ``moves`` x ``depth`` + D rounds.
        gap: a proved bound on the welfare loss; bit-identical at all agents.
        satisfied: whether every agent reached the tolerance or, without ``max_rounds``, found that only
            rounding error prevents a proof.
        proved: whether the accuracy was proved, as opposed to inferred from consecutive small residuals.
        stalled: the reason why the agents gave up, or None.
    """

    allocation: float
    tax: float
    price: float
    demand: float
    quotes: dict[str, tuple[float, ...]]
    factor: float
    agents: int
    diameter: int
    depth: int
    moves: int
    steps: int
    gap: float
    satisfied: bool
    proved: bool
    stalled: str | None = None


def run_network_agent(
    part: AgentConfig,
    resume: Snapshot | None = None,
    use: UsageCallback = lambda stamp, amount: None,
    behave: Callable[[PriceTaker], PriceTaker] | None = None,
) -> Generator[Say, Heard, NetworkAgentResult]:
    """Compute this agent's share of the capacities and its tax.

    Prices follow price-taking dynamics (see ``price_taker``). In each step, agents also agree on a bound on
    the duality gap: N times the largest contribution of any agent. They stop two steps after a step whose gap
    proves that every allocation is accurate. With the stopping rule "observed" they stop after several moves
    with small residuals, which is sooner but proves nothing.

    The amounts in use never exceed a capacity, under any network faults. An agent applies a smaller
    allocation at once. It applies a larger one only after all members of its links have sent a message of a
    later step, which shows that they have applied their decreases. In a new epoch, each agent releases its
    previous share and uses nothing until all members of its links have done the same. A departing agent
    releases its share before it announces its departure.

    Args:
        part: the agent's configuration.
        resume: a snapshot to resume from, or None.
        use: called with an increasing sequence number and the amount to use from now on. A replay after a
            crash repeats earlier calls with their old sequence numbers.
        behave: maps the honest price-taking behaviour to a deviating one; None for an honest agent.
    Raises:
        ValueError: if the contract rejects the input.
        Unreachable: at every agent in the same round, if a link lacks relays.
        TooFew: at every agent in the same round, if departures have made the problem invalid.
        Contradiction: if the members of a link have different settings for it.
    """
    rules = network_rules(part)
    stopping = rules["stopping"]
    by_proof = stopping["rule"] == "proof"
    rule = read_price_dynamics(rules)
    corners = rules.get("corners", False)
    fallen = _FALLBACK_PROGRESS_RATIO if corners and rule.is_fast_rule else PROGRESS_RATIO
    scales: tuple[float, ...] = ()
    if resume is None:
        own = build_local_problem(part)
        use(-1, 0.0)  # release any capacity that the agent holds from an earlier run of the protocol
        routes = yield from survey(part.agent)
        own, wires = yield from plan_exchange_after_departures(part, own, routes, rules["exchange"])
        if corners:
            scales = yield from maximum(own.contract.propose_scales(), routes.diameter)
    else:
        if corners:
            scales, resume = resume[-1], resume[:-1]
        routes, wires = Routes.unpack(resume[0]), ExchangePlan.unpack(resume[1])
        own = build_local_problem(part, routes.agents)
    if corners:
        own.contract.adopt_scales(scales, rules["relative"])
    me, fallback = (
        create_taker(own.contract, rule, own.routes),
        PriceRuleFallback(_CORNER_STALL_UPDATES) if corners else PriceRuleFallback(),
    )
    if behave is not None:
        me = behave(me)
    if resume is None:
        step, guess, in_use = 0, 1.0, 0.0
        packed = routes.pack()
        residual, quiet, settled, least_gap, since = 0.0, 0, False, NO_LIMIT, 0
        last: CompletedStep | None = None
        before: CompletedStep | None = None
    else:
        packed, _, step, guess, in_use, counts, prices, turned, last, before = unpack_snapshot(
            me.contract, resume
        )
        residual, quiet, settled, least_gap, since = counts
        fallback.restore(turned)
        if fallback.calm:
            me.switch_rule(rule.fallback_settings)
        me.restore(prices)
    agents, diameter, limit = len(routes.agents), routes.diameter, stopping.get("max_rounds")
    depth, measures = wires.depth, wires.pack()
    moves = rules["dynamics"]["moves"] or default_updates_per_iteration(depth, diameter)
    # Allow more rounding error in the duality gap if a link has many users. The gap includes the value of
    # each link's unused capacity, whose rounding error is proportional to the link's load and so to its
    # number of users. The usual allowance, BARE, is enough only for links with few users.
    users = max((len(channel.members) for channel in own.channels.values()), default=1)
    rounding_factor = max(1.0, users / BARE)

    while True:
        saved = (
            packed,
            measures,
            step,
            guess,
            in_use,
            (residual, quiet, settled, least_gap, since),
            me.state(),
            fallback.state(),
            pack_step(last),
            pack_step(before),
        )
        quotes = me.announce(guess)
        exchanging = exchange_quotes(part, own, me, wires, quotes, "tables", own.widths)
        say = next(exchanging)
        say.snapshot = (*saved, scales) if corners else saved
        say.record = iteration_telemetry(last, in_use, residual, step, depth, agents, diameter)
        heard = yield say
        tables = yield from run_remaining_rounds(exchanging, heard)
        # This agent can now safely start using its latest allocation in full. Every other user of its links
        # reduces its usage before it sends a message, and all those messages have just arrived.
        in_use = last.share.allocation if last is not None else 0.0
        use(2 * step, in_use)

        values: tuple[float, ...] = (
            min(own.contract.limits(tables).values(), default=NO_LIMIT),
            -(last.part if last is not None else NO_LIMIT),
            -(last.share.allocation if last is not None else 0.0),
            before.proved if before is not None else 0.0,
        )
        if corners:
            values += (-(rounding_factor * last.claim.rounding_bound if last is not None else 0.0),)
        if rule.rule == "newton":
            numbers, summaries = yield from flood_newton_inputs(
                values, me.newton_summaries(tables), diameter, me.accepts_summary
            )
            me.process_summaries(summaries)
        else:
            numbers = yield from minimum(values, diameter, skip_idle=True)
        least, part_of_gap, size, all_satisfied = numbers[:4]
        factor = own.contract.factor(least)
        gap, rounded = NO_LIMIT, False
        if last is not None:
            gap, largest, tolerance = -part_of_gap * agents, -size, stopping["tolerance"]
            # Convert the relative tolerance to an absolute error. The tolerance refers to the largest optimal
            # allocation, which is unknown, so use the largest current one. The current one may be too high by
            # a factor of 1 + tolerance, so divide it by that factor.
            error = tolerance * (stopping.get("scale") or largest / (1.0 + tolerance))
            accurate = float(last.claim.proves_accuracy(gap, error) if by_proof else settled)
            if corners:
                # A duality gap as small as its rounding error is a poor guide, because rounding in the
                # largest utility can hide another agent's real error. In that case, stop according to how
                # well demand matches capacity.
                rounded = gap <= BARE * agents * -numbers[4]
                # More price updates cannot help if demand matches capacity up to rounding error and the
                # duality gap has stopped falling.
                stationary = residual <= EXCESS_DEMAND_NOISE and min(quiet, since) >= QUIET_MOVES
                exhausted = rounded and (quiet >= SETTLED or stationary)
            else:
                exhausted = gap <= BARE * agents * last.claim.rounding_bound and since >= SETTLED
            if not accurate and exhausted and by_proof and limit is None:
                accurate = UNPROVABLE
            last = with_duality_gap(last, gap, accurate if last.unsettled <= MAX_UNREFUNDED_FRACTION else 0.0)
            counted = moves if fallback.calm or rounded or not rule.is_fast_rule else 0
            least_gap, since = (gap, 0) if gap < fallen * least_gap else (least_gap, since + counted)
        share = own.contract.share(tables, factor)
        in_use = min(in_use, share.allocation)
        use(2 * step + 1, in_use)
        step += 1
        unsettled = own.contract.unsettled(tables, factor)
        ended = CompletedStep(
            share, me.demand, quotes, factor, *me.gap_contribution(tables, least), unsettled
        )
        if all_satisfied or step == limit or since >= STALL_UPDATES:
            # Agents learn whether an iteration's outcome is accurate only in a later iteration. So return an
            # earlier outcome whose accuracy has been checked, if there is one.
            final = (before if all_satisfied else last) or ended
            use(2 * step, min(in_use, final.share.allocation))
            x, last_factor = final.share.allocation, own.contract.closing(final.factor)
            said = settlement_quotes(me, final)
            # The agent's final allocation may exceed what it currently uses. Raise the usage only after this
            # last exchange of messages, which confirms that the other users of its links have lowered theirs.
            tables = yield from exchange_quotes(part, own, me, wires, said, "settlement", own.quoted)
            use(2 * step + 1, x)
            price, stalled = final.claim.price, None
            if corners and isinstance(
                own.contract, MulticastContract
            ):  # Multicast taxes use the newest prices, so recompute the price to report.
                links = own.contract.links
                price = math.fsum(links[name].coefficients[part.agent] * said[name][Q1] for name in links)
            if not all_satisfied and since >= STALL_UPDATES:
                stalled = _describe_stall(gap, since, rounded)
            return NetworkAgentResult(
                allocation=x,
                tax=own.contract.share(tables, last_factor).tax,
                price=price,
                demand=next(iter(said.values()))[0],
                quotes=said,
                factor=last_factor,
                agents=agents,
                diameter=diameter,
                depth=depth,
                moves=moves,
                steps=step,
                gap=final.gap,
                satisfied=bool(all_satisfied),
                proved=all_satisfied == 1.0 and by_proof,
                stalled=stalled,
            )
        before, last = last, ended
        residual = me.update(tables)
        quiet = quiet + 1 if residual <= QUIET * stopping["tolerance"] else 0
        # Record whether prices have converged at this point, before the extra price updates below.
        settled = quiet >= QUIET_MOVES
        guess = factor
        # Make extra price updates, which need only messages among each link's users. Skip the network-wide
        # agreement on how to scale demands to the capacities: prices do not depend on it, and it can take
        # much longer than an update.
        for _ in range(moves - 1):
            more = yield from exchange_quotes(part, own, me, wires, me.announce(guess), "prices", own.widths)
            residual = me.update(more)
            quiet = quiet + 1 if residual <= QUIET * stopping["tolerance"] else 0
        if rule.is_fast_rule and not rounded and fallback.observe_gap(gap, moves):
            me.switch_rule(rule.fallback_settings if fallback.calm else rule)
            # Restart the detection of stalled runs when the price rule changes. The new rule starts from the
            # current prices. Its progress must not be measured against a small duality gap that the old rule
            # reached by chance.
            least_gap, since = NO_LIMIT, 0


def _describe_stall(gap: float, moves: int, rounded: bool) -> str:
    advice = (
        "only rounding error remains, so raise stopping.tolerance"
        if rounded
        else "try another rule in mechanism.prices"
    )
    return f"the duality gap ({gap:.2g}) has hardly fallen in {moves} price moves; {advice}"


def default_updates_per_iteration(depth: int, diameter: int) -> int:
    """Return the default number of price updates between two network-wide agreements on the allocation.

    The moves fill twice the rounds needed to flood the common factor, so that flood adds about 50 %.
    """
    return max(1, 2 * diameter // depth)


def settlement_quotes(me: PriceTaker, final: CompletedStep) -> dict[str, Quote]:
    """Return the demand and prices that the agent sends for each link at the end of a run. This last
    exchange, the settlement, determines the taxes.

    A deviating agent may change its prices and its guess, but not its demand, which determines allocations.
    """
    rule = me.contract.settled(final.quotes, final.share.allocation, final.factor)
    said = me.settlement_quotes(rule)
    return {name: (quote[0], *said[name][1:]) for name, quote in rule.items()}
