"""Run a mechanism's ordinary protocol as one decision of a standing network."""

import copy
import hashlib
import json
import math
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal._standing.member.mechanism_interface import (
    AggregationTerms,
    MechanismRun,
    OutcomeVerdict,
    Proposal,
)
from vicinal.interface.registry import protocol_of
from vicinal.node._user_code.source_files import format_user_error_location
from vicinal.node.protocol.errors import AgentError
from vicinal.node.protocol.plain_data import to_plain_data

if TYPE_CHECKING:
    from vicinal._standing.member.mechanism_interface import DecisionContext, RollCall
    from vicinal.interface.mechanism import Mechanism
    from vicinal.node.protocol import AgentConfig, Heard, Protocol, Say

NOT_CONVERGED = "the mechanism did not converge"


def run_mechanism(
    config: AgentConfig, number: int, rules: Mapping[str, object], private_input: Mapping[str, object]
) -> Protocol:
    """Run the mechanism's protocol with the other members that take part in a decision, and return this
    member's result. ``rules`` selects the protocol.

    Raises:
        AgentError: if the protocol raises an exception, which takes this member out of the decision.
    """
    mechanism_config = replace(
        config,
        run=f"{config.run}-{number}",
        rules=copy.deepcopy(rules),
        private=copy.deepcopy(private_input),
        on_down="wait",
        absent=(),
    )
    with catch_user_errors():
        return (yield from protocol_of(mechanism_config))


@contextmanager
def catch_user_errors() -> Iterator[None]:
    """Turn any exception into an ``AgentError``, which takes only this member out of the decision."""
    try:
        yield
    except AgentError:
        raise
    # The user's code may raise any exception. Fail only this decision, because the next input may work.
    except Exception as error:
        raise AgentError(f"{type(error).__name__}: {error}{format_user_error_location(error)}") from error


class RepeatedMechanismRun(MechanismRun):
    """One member's run of the mechanism in a network that has no ``[fallback]`` table. The decision is
    accepted if the mechanism converged at every member.

    Args:
        secrets: the keys of the private input that receive a fresh secret.
        lottery_rule: the key of the rules that receives the sum of one random number from each member.
        names: the names of the allocation's entries, which are added to the result as ``allocation_names``.
    """

    def __init__(
        self,
        mechanism: Mechanism,
        rules: Mapping[str, Any],
        private_input: Mapping[str, Any],
        context: DecisionContext,
        secrets: Iterable[str] = (),
        lottery_rule: str | None = None,
        names: Sequence[str] = (),
    ) -> None:
        def derive(purpose: str) -> str:
            return hashlib.sha256(f"{purpose}/{context.number}/".encode() + context.secret).hexdigest()

        self.rules, self.private = rules, {**private_input, **dict.fromkeys(secrets, derive("secret"))}
        self._outcome = mechanism.outcome
        self._number = context.number
        self._lottery_rule = lottery_rule
        self._names = {"allocation_names": list(names)} if names else {}
        if lottery_rule is not None:
            self.terms = AggregationTerms((float(int(derive("lottery")[:10], 16)),))

    def run_protocol(self, config: AgentConfig, roll_call: RollCall) -> Generator[Say, Heard, Proposal]:
        rules = self.rules
        if self._lottery_rule is not None:
            rules = {**rules, self._lottery_rule: int(roll_call.totals.sums[0])}
        returned = yield from run_mechanism(config, self._number, rules, self.private)
        try:
            result = json.loads(
                json.dumps(to_plain_data(returned), allow_nan=False, default=lambda x: x.tolist())
            )
        except (AttributeError, TypeError, ValueError) as error:
            raise AgentError(f"the mechanism's result is not JSON data: {error}") from error
        if not isinstance(result, dict):
            result = {"value": result}
        result = self._names | result
        column = None if self._outcome is None else self._outcome.payment
        payment: Any = None if column is None else result.get(column.name)
        failed = not result.get("satisfied", True)
        return Proposal(
            payment=payment, terms=AggregationTerms((payment or 0.0,), (float(failed),)), result=result
        )

    def verify_outcome(self, roll_call: RollCall, totals: AggregationTerms) -> OutcomeVerdict:
        names = ("payments", "imbalance") if self.rules.get("payments") == "vcg" else ("payments",)
        return OutcomeVerdict(
            (NOT_CONVERGED,) if totals.maxima[0] else (), dict.fromkeys(names, totals.sums[0])
        )


def count_rounding_units(shares: Iterable[float], step: float, members: int) -> tuple[int, ...]:
    """Return how many whole rounding units (``step``) each share contains. A count just below an integer,
    such as 4.9999999, is rounded up to it.

    Rounding up adds at most a hundredth of a unit over all members, so the total cannot gain a whole unit.
    """
    return tuple(max(0, math.floor(share / step + 0.01 / members)) for share in shares)


def verify_accuracy(error: float, payments: float, allowed: float, *, converged: bool) -> OutcomeVerdict:
    """Check that the mechanism converged and that the shares are accurate enough. ``error`` bounds the
    shares' total distance from an optimum, and must not exceed ``allowed``.
    """
    faults = [] if converged else [NOT_CONVERGED]
    if not error <= allowed:
        faults.append(f"the shares may be {error:.3g} from the optimum, and members x step is {allowed:.3g}")
    return OutcomeVerdict(tuple(faults), {"error": error, "payments": payments})


def hash_json_data(*data: object) -> str:
    """Return a hash of JSON data."""
    return hashlib.sha256(json.dumps(data, sort_keys=True).encode()).hexdigest()
