"""Say what a run's rounds were spent on, in the same words in the table and in a figure's title."""

from typing import TYPE_CHECKING

from vicinal._functions.ending_notes import explain_unknown_waits

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result


def count_rounds_after_setup(result: Result) -> int:
    """Return the rounds after the setup phase, provided that ``play_rounds`` counts rounds."""
    return result.play_rounds + result.family._count_closing_rounds(result.numbers)


def describe_moves(result: Result) -> str:
    """Return a phrase such as "for 13 bids" if ``play_rounds`` counts moves of several rounds, or else ""."""
    # Agents build a lottery by deciding repeatedly.
    has_lottery = any(column["kind"] == "lottery" for column in result.presentation.get("layout", ()))
    move = "decision" if has_lottery else result.family._vicinal_move_name
    if not move or result.synchrony == "free":
        return ""
    return f"for {result.play_rounds:,} {move}{'' if result.play_rounds == 1 else 's'}"


def describe_waits(result: Result) -> str:
    """Return what ``all_settled`` adds to the rounds, or "" if the run did not use it."""
    if result.mechanism != "protocol" or "rounds_without_waits" not in result.numbers:
        return ""
    if reason := explain_unknown_waits(result.numbers):
        return f"no count without waits, because {reason}"
    return f"{result.rounds_without_waits:,} without the waits for all_settled"


def describe_play_rounds(result: Result) -> str:
    """Return the remark beside a run's number of rounds, or "" if all of them were rounds of play."""
    if moves := describe_moves(result):
        return moves
    count = count_rounds_after_setup(result)
    if result.numbers.get("payment_rule") == "vcg":
        return f"{count} to find the allocation, the others for setup and payments"
    return f"{count} after setup" if count != result.rounds else ""
