"""Tell the user when a vote's lead is so clear that its lottery gives a minority no turn."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from vicinal._base.notice import Notice
from vicinal.mechanisms.apex._protocol.agent import count_bidding_rounds
from vicinal.mechanisms.apex._protocol.schema import TOTAL_RULE, list_candidates, typed_inputs, typed_rules
from vicinal.mechanisms.apex._scenario.sections import VotingSection

if TYPE_CHECKING:
    from vicinal.interface._run_data.judged_run import JudgedRun
    from vicinal.mechanisms.apex._protocol.schema import ApexInput
    from vicinal.topologies import LoadedScenario

# A smaller share of a budget counts as hardly a token, and a smaller chance as almost none. The limit is
# arbitrary.
_NEGLIGIBLE = 0.01


def describe_clear_lead(loaded: LoadedScenario, result: JudgedRun) -> Iterator[Notice]:
    """Yield a notice if hardly a token was spent, and some voters' favourites have almost no chance."""
    mechanism, spent = loaded.spec.mechanism, result.numbers.get("spent")
    if not isinstance(mechanism, VotingSection) or mechanism.rule == TOTAL_RULE or not spent:
        return
    rules = typed_rules(loaded.rules)
    if max(spent.values()) >= _NEGLIGIBLE * rules["budget"] * count_bidding_rounds(rules):
        return
    voters = typed_inputs(loaded.private)
    chances = [_sum_favourites(voters[i], lottery) for i, lottery in result.numbers["allocation"].items()]
    if outvoted := sum(chance < _NEGLIGIBLE for chance in chances):
        text = (
            "the lead was too clear for any voter to tip it, so hardly a token was spent, and a minority "
            f"has almost no chance: {outvoted} of {len(chances)} voters get a first choice with a chance "
            f"below {_NEGLIGIBLE:.0%}"
        )
        yield Notice("mechanism-caveat", text)


def _sum_favourites(voter: ApexInput, lottery: Sequence[float]) -> float:
    """Return the chance of the voter's favourites among the alternatives that can win."""
    scores, candidates = voter["scores"], list_candidates(voter)
    best = max(scores[k] for k in candidates)
    return sum(lottery[k] for k in candidates if scores[k] == best)
