"""Read the agents' reported outcomes, and recompute them from their final messages."""

import math
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.spelling import format_count
from vicinal.errors import UserError
from vicinal.interface.checks import REPORTED_RESULTS_CHECK, Check, measured
from vicinal.mechanisms.goods._evaluation.checking.deviation_search import final_messages
from vicinal.mechanisms.goods._protocol.proxies import Proxies
from vicinal.mechanisms.goods._protocol.schema import goods_results
from vicinal.node._user_code.source_files import is_bundled

if TYPE_CHECKING:
    import networkx as nx

    from vicinal._results.judge.recorded_run import RecordedRun
    from vicinal.interface.contract import Contract
    from vicinal.interface.game import Results
    from vicinal.mechanisms.goods._evaluation.checking.rebuilt_contracts import (
        MessageProfile,
        RebuiltContracts,
    )
    from vicinal.mechanisms.goods._protocol.scales import ProblemScales
    from vicinal.node.protocol.numbers import Matrix, Vector

# The relative tolerance for recomputed outcomes and parameters. The check applies the agents' formulas to the
# agents' data, so results differ only by the order in which a platform adds numbers.
_RECOMPUTATION_TOLERANCE = 1e-10


def equals_up_to_rounding(reported: object, recomputed: object) -> bool:
    """Return whether two values, or tables of values, differ at most as on two kinds of processor."""
    if isinstance(reported, Mapping) and isinstance(recomputed, Mapping):
        return reported.keys() == recomputed.keys() and all(
            equals_up_to_rounding(reported[key], value) for key, value in recomputed.items()
        )
    if isinstance(reported, float) and isinstance(recomputed, float):
        return math.isclose(reported, recomputed, rel_tol=_RECOMPUTATION_TOLERANCE)
    return reported == recomputed


def describe_wrong_field(
    agent: str, result: Mapping[str, object], recomputed: Mapping[str, object]
) -> str | None:
    """Describe the first field of an agent's result that differs from its recomputed value, if any does."""
    for key, value in recomputed.items():
        if not equals_up_to_rounding(result.get(key), value):
            return f"agent {agent} reports {key} = {result.get(key)!r}; the scenario gives {value!r}"
    return None


def read_final_messages[View](run: RecordedRun, contracts: Mapping[str, Contract[View]]) -> MessageProfile:
    """Return the final message that each agent reported in a recorded run.

    Raises:
        UserError: if a field is missing or has the wrong shape.
    """
    with _as_user_error(run):
        messages = final_messages(goods_results(run.results))
        for i, message in messages.items():
            if message.shape != (expected := contracts[i].opening().shape):
                raise ValueError(
                    f"agent {i}: its last message has shape {message.shape}; expected {expected}"
                )
    return messages


def read_allocations_and_taxes(run: RecordedRun, goods: int) -> tuple[dict[str, Vector], dict[str, float]]:
    """Return the allocation and tax that each agent reported. Raises as ``read_final_messages``."""
    results = run.results
    with _as_user_error(run):
        for i, result in results.items():
            for key in ("allocation", "price"):
                numbers = np.array(result[key], dtype=np.float64)
                if numbers.shape != (goods,) or not np.isfinite(numbers).all():
                    raise ValueError(
                        f"agent {i}: {key} is {result[key]}; expected {format_count(goods, 'number')}"
                    )
        allocation = {i: np.array(result["allocation"], dtype=np.float64) for i, result in results.items()}
        return allocation, {i: float(result["tax"]) for i, result in results.items()}


@contextmanager
def _as_user_error(run: RecordedRun) -> Iterator[None]:
    try:
        yield
    except (KeyError, TypeError, ValueError) as error:
        raise UserError(
            f"{run.directory}: the final reports do not describe an allocation: {error}"
        ) from None


def bound_message_drift(rebuilt: RebuiltContracts, *, free: bool) -> float:
    """Return how far the messages from which an agent computed its outcome may be from the final ones. An
    asynchronous agent may have used older messages.
    """
    return 2.0 * rebuilt.reach if free else 0.0


def _sum_tax(contract: Any, message: Matrix, view: Any, share: Vector) -> float:
    """Return the cost of what an agent is granted beyond ``share``, plus the penalties for its message."""
    demand = message[0]
    accurate = contract.repeating(demand, view) if isinstance(contract, Proxies) else view.targets
    cost = contract.price(view) * (contract.allocation(demand, view) - share)
    errors = message[1:] - accurate[1:]
    penalties = contract.penalty * np.square(errors)
    return float(cost.sum() + penalties.sum() + contract.anchor(demand, view))


def check_recomputed_outcomes[View](
    results: Results,
    graph: nx.DiGraph,
    contracts: Mapping[str, Contract[View]],
    share: Vector,
    scales: ProblemScales,
    drift: float = 0.0,
) -> Check:
    """Check every reported allocation, price and tax by recomputing it from the agents' final messages.

    ``share`` is what each agent gets for free. ``drift`` is how far the messages that an agent last received
    may be from the stored ones.
    """
    messages = final_messages(results)
    flaws = []
    limit = _RECOMPUTATION_TOLERANCE + len(contracts) * drift / float(scales.amount.min())
    for i, contract in contracts.items():
        view = contract.view({j: messages[j] for j in graph.successors(i)})
        outcome = contract.outcome(messages[i], view)
        if is_bundled(contract):  # a user's subclass defines its own tax
            outcome = replace(outcome, tax=_sum_tax(contract, messages[i], view, share))
        amount = np.maximum(np.abs(outcome.allocation), scales.amount)
        price = np.maximum(np.abs(outcome.price), scales.price)
        for key, scale in (("allocation", amount), ("price", price), ("tax", (amount * price).sum())):
            expected = np.asarray(getattr(outcome, key))
            error = float(np.max(np.abs(np.asarray(results[i][key], float) - expected) / scale))
            if not error <= limit:
                flaws.append(
                    f"agent {i} reports {key} = {results[i][key]}; the messages give {expected.tolist()}"
                )
    reason = (
        f"allocations, prices and taxes that are over {limit:.2g} from what the final messages give, relative"
    )
    return measured(REPORTED_RESULTS_CHECK, float(len(flaws)), 0.0, reason, flaws[0] if flaws else None)
