"""Judge a run under a user's subclass of the thesis' contract, for which none of its theorems is assumed."""

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.interface.checks import CONTRACTION, DEVIATION, Check, inapplicable, measured, unchecked
from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.goods._protocol.scales import compute_scales_centrally

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal.interface.game import FinishedRun, Game, Results


def judge_own_contract(run: FinishedRun) -> dict[str, object]:
    """Measure whether the agents have ended in an equilibrium of ``mechanism.contract``.

    Returns:
        contract: the class, if the scenario names one. ``guaranteed`` is then False, and there is no
            ``contraction_bound``.
        deviation_gain, best_deviation: with such a class, the most that an agent was found to gain by another
            message, relative to the terms of its payoff, and who gains how.
    """
    numbers: dict[str, object] = {"contract": goods_rules(run.game.rules)["contract"]}
    numbers |= {"guaranteed": False, "contraction_bound": None}
    if not any(component.unheard for component in run.finished_components):
        games = (run.game.among(component.agents) for component in run.finished_components)
        gain, how = max(found for game in games for found in _list_best_deviations(game, run.results))
        numbers |= {"deviation_gain": gain, "best_deviation": how}
    return numbers


def _list_best_deviations(game: Game, results: Results) -> Iterator[tuple[float, str]]:
    from vicinal.mechanisms.goods._evaluation.checking import deviation_search
    from vicinal.mechanisms.goods._evaluation.checking.rebuilt_contracts import rebuild_contracts

    rebuilt = rebuild_contracts(game)
    messages = deviation_search.final_messages({agent: results[agent] for agent in game.private})
    scales = compute_scales_centrally(goods_rules(game.rules), game.private.values())
    for k, (agent, contract) in enumerate(rebuilt.contracts.items()):
        view = rebuilt.view(agent, messages)
        outcome = contract.outcome(messages[agent], view)
        payoff = float(contract.utility.value(outcome.allocation)) - outcome.tax
        best = deviation_search.find_best_deviation(
            contract,
            view,
            messages[agent],
            [messages[neighbour] for neighbour in rebuilt.in_neighbours[agent]],
            [k, len(messages)],
            search=True,
            amount=float(scales.amount.max()),
            money=scales.tax_error_floor,
        )
        gain = best.payoff - payoff
        yield gain / best.scale, f"agent {agent} would gain {gain:.3g} by {best.how}"


def list_own_contract_checks(result: Result, group: str) -> Iterator[Check]:
    """Yield the check of the equilibrium, and say that the thesis' rate does not apply."""
    numbers: Mapping[str, Any] = result.numbers
    if (gain := numbers.get("deviation_gain")) is None:
        yield unchecked(DEVIATION, "some agent has not reported its last message")
    else:
        flaw = None
        if not gain <= result.tolerance:
            flaw = f"{numbers['best_deviation']}; if your tax changes the best response, override demand too"
        yield measured(
            DEVIATION,
            gain,
            result.tolerance,
            f"largest gain relative to the terms of the payoff: {numbers['best_deviation']}",
            flaw,
            group=group,
            statement="no agent was found to gain by another message",
        )
    yield inapplicable(CONTRACTION, "the thesis proves its bound only for its own contract")
