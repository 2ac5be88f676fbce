"""Say what a search for one agent's best report has left out.

A *gap* is a reason why a better report may exist, and is shown after "not checked". A *notice* only informs.
"""

import math
from collections.abc import Generator, Sequence
from typing import TYPE_CHECKING

from vicinal._base.amounts import format_amount
from vicinal._base.spelling import format_count
from vicinal._studies.deviate.declared_domain import with_values
from vicinal._studies.deviate.domain_search import MAX_PAIRED_AMOUNTS, PROBE_FRACTION, list_pairs
from vicinal._studies.deviate.input_schema import MAX_COMBINATIONS
from vicinal.interface._false_inputs.input_changes import collect_numbers, format_values
from vicinal.interface._false_inputs.input_reshaping import MAX_FULLY_PERMUTED
from vicinal.interface.errors import format_name_list

if TYPE_CHECKING:
    from vicinal._studies.deviate.climb import Climb
    from vicinal._studies.deviate.declared_domain import InputPart
    from vicinal._studies.deviate.domain_search import DomainSearch
    from vicinal._studies.deviate.input_trials import InputTrials

# Two opposite probes together lose about PROBE_FRACTION of the stake at a kink, and about its square at a
# smooth peak. This fraction lies between the two.
_KINK = 1e-4
# An amount below this fraction of the largest one is probed like 0.
_NEARLY_ZERO = 1e-4
_DECLARE_WORDS = "declare the possible words with Literal or an enum"


def list_search_gaps(trials: InputTrials, climb: Climb) -> list[str]:
    """Return the gaps that every use of the search reports."""
    gaps = []
    name = trials.name_of(climb.agent)
    if climb.doubtful_gain:
        gaps.append(describe_open_question(trials, climb.agent, climb.doubtful_gain, climb.doubtful_entry))
    if trials.is_users_mechanism and climb.has_only_failed:
        gaps.append(f"the gain of {name}, whose {format_count(climb.runs, 'run')} failed or were unusable")
    if has_only_labels(trials, climb.agent):
        gaps.append(f"words that no agent holds, since the type of the input lists none; {_DECLARE_WORDS}")
    return gaps


def describe_open_question(trials: InputTrials, agent: str, gain: float, entry: object) -> str:
    """Return the gap for a profitable report of which only the mechanism's author knows if it is possible."""
    false_values = format_values(trials.list_false_values(agent, entry))
    return (
        f"{trials.name_of(agent)} gains {format_amount(gain, 3)} with {false_values}, "
        "if that can be misreported; override misreport to state the possible lies"
    )


def has_only_labels(trials: InputTrials, agent: str) -> bool:
    """Return whether an input consists of words whose alternatives are unknown, and is no ranking."""
    if trials.domain is None or not trials.is_direct:
        return False
    parts = trials.domain.list_parts(trials.true_entry_of(agent))
    is_varied = any(part.is_number or part.choices or part.is_ranking for part in parts)
    return any(part.is_label for part in parts) and not is_varied


def list_search_notices(trials: InputTrials, agent: str) -> list[str]:
    """Return the notices about reports that the search has not tried or could not score."""
    notices = _list_declaration_notices(trials, agent)
    if failures := [f"{error} for {value}" for value, error in trials.utility_failures.items()]:
        notices.append(
            f"utility() raised {format_name_list(failures)}, so such a report counted as impossible; "
            "if agents may make it, as the input's type says, let utility() accept it"
        )
    return notices


def _list_declaration_notices(trials: InputTrials, agent: str) -> list[str]:
    """Return the notices about what the declaration of an agent's input keeps the search from trying."""
    if trials.states_its_lies:
        return ["the class states its lies, so these are tried instead of 0 and the input's declared values"]
    if trials.domain is None or not trials.is_direct or has_only_labels(trials, agent):
        return []
    parts = trials.domain.list_parts(trials.true_entry_of(agent))
    has_numbers = any(part.is_number for part in parts)
    labels = [part for part in parts if part.is_label and (has_numbers or not part.is_ranking)]
    # The items of a list share its name.
    names = dict.fromkeys(".".join(key for key in part.place if isinstance(key, str)) for part in labels)
    if names:
        listed = ", ".join(name or "the word in the input" for name in names)
        return [f"the search did not vary {listed}; if that can be misreported, {_DECLARE_WORDS}"]
    open_parts = [part for part in parts if not part.is_finite]
    if open_parts and all(isinstance(part.value, list | dict) and not part.is_ranking for part in open_parts):
        return ["the result is not exact, since the input's type leaves its length or keys open"]
    return []


def list_reply_gaps(trials: InputTrials, agent: str) -> list[str]:
    """Return the gaps of an equilibrium that follow from the form of an agent's report."""
    entry = trials.entry_of(agent)
    if trials.domain is None:
        if len(list(collect_numbers(entry))) < 2:
            return []
        return ["most replies that change several numbers at once: here only one number or list is scaled"]
    parts = trials.domain.list_parts(entry)
    if trials.domain.list_combinations(entry) is None:
        return [f"most replies that change several choices at once: there are over {MAX_COMBINATIONS}"]
    rankings = [part.value for part in parts if part.is_ranking and isinstance(part.value, list)]
    if (longest := max(map(len, rankings), default=0)) > MAX_FULLY_PERMUTED:
        return [f"most orders of a list of {longest} items; only single items were moved"]
    return []


def describe_joint_changes(trials: InputTrials, agent: str, reason: str) -> str:
    return f"most replies that change several numbers of {trials.name_of(agent)}'s report at once: {reason}"


def find_rough_spot(search: DomainSearch, amounts: Sequence[InputPart]) -> Generator[None, None, str | None]:
    """Return why a change of several amounts of the present report may gain although the tried ones do not.

    If the payoff is smooth, a joint change gains only if a single change or an exchange does. So return None
    if small probes find it smooth. Like the search, this yields after each run.
    """
    if len(amounts) < 2:
        return None
    if any(isinstance(part.value, int) for part in amounts):
        return f"whole numbers are all tried only if their bounds leave up to {MAX_COMBINATIONS} reports"
    if search.jumps_at_zero and len(amounts) > MAX_PAIRED_AMOUNTS:
        return f"the payoff jumps at 0, and there are more than {MAX_PAIRED_AMOUNTS} numbers"
    climb = search.climb
    largest = max(abs(part.value) for part in amounts) or 1.0
    active = [part for part in amounts if abs(part.value) > _NEARLY_ZERO * largest]
    at_edge = []
    for part in amounts:
        steps = [PROBE_FRACTION * part.value, -PROBE_FRACTION * part.value]
        losses = []
        for step in steps if part in active else [PROBE_FRACTION * largest]:
            probe = with_values(climb.start_entry, {part.place: part.value + step})
            losses.append(climb.start_payoff - (yield from climb.measure(probe)))
        if 0.0 in losses:
            return f"a small change of {part.name} has no effect"
        if part in active and math.inf in losses and not _is_at_bound(part):
            at_edge.append(part)
        elif part in active and _KINK * climb.stake < sum(losses) < math.inf:
            return f"the payoff has a kink or a jump in {part.name}"
    if len(at_edge) == 1 and len(active) > 1:
        return f"the mechanism refuses a small change of {at_edge[0].name}"
    return (yield from _probe_edge(search, at_edge))


def _is_at_bound(part: InputPart) -> bool:
    return any(math.isclose(part.value, bound, rel_tol=1e-6) for bound in part.bounds if bound is not None)


def _probe_edge(search: DomainSearch, amounts: Sequence[InputPart]) -> Generator[None, None, str | None]:
    """Return a reason unless the amounts share one smooth limit, such as a budget."""
    climb = search.climb
    for first, second in list_pairs(amounts):
        moved = PROBE_FRACTION * min(abs(first.value), abs(second.value))
        loss = 0.0
        for source, target in ((first, second), (second, first)):
            fraction = moved / abs(source.value)
            probe = yield from search.transfer(
                source.place, target.place, fraction, climb.start_entry, to_edge=True
            )
            loss += climb.start_payoff - (yield from climb.measure(probe))
        if loss > _KINK * climb.stake:
            return f"{first.name} and {second.name} meet several limits, or a kink of the payoff"
    return None
