"""The final values that the page's curves cannot hold, so that its tables need not show earlier ones."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from vicinal._functions.measurements import ESTIMATE
from vicinal._results.judge.returned_arrays import summarise_returned_arrays
from vicinal._results.record.run_files.final_reports import read_final_reports
from vicinal._show.page.frames import MAX_EXACT_INTEGER, MAX_SERIES
from vicinal.errors import UserError
from vicinal.interface._run_data.json_values import flatten_numbers

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._results.judge.result import Result
    from vicinal.topologies import LoadedScenario


def list_final_texts(
    result: Result, run_dir: Path, loaded: LoadedScenario, agents: Sequence[str]
) -> dict[str, dict[int, str]]:
    """Return series -> index in ``agents`` -> the final value of a user's function, as Python writes it.

    It covers the agents that end with a value that is infinite, NaN, or has more digits than a curve. The
    curves may lack their other results too. Where a series ends with the results, those replace the last
    record.
    """
    last_records = _read_last_records(run_dir, loaded)
    returned = summarise_returned_arrays(result.numbers).get("values", {})
    is_judged = any(quantity.name == ESTIMATE and quantity.targets for quantity in result.quantities)
    stems = ("value", ESTIMATE) if is_judged else ("value",)
    texts: dict[str, dict[int, str]] = defaultdict(dict)
    for index, agent in enumerate(agents):
        own = last_records.get(agent) or {}
        numbers = flatten_numbers(returned.get(agent)) or []
        if own or any(abs(number) > MAX_EXACT_INTEGER for number in numbers):
            for name, text in (own | _name_entries(stems, numbers)).items():
                texts[name][index] = text
    return dict(texts)


def _read_last_records(run_dir: Path, loaded: LoadedScenario) -> dict[str, dict[str, str] | None]:
    try:
        reports = read_final_reports(run_dir, list(loaded.agents), some=True)
    except UserError:  # the page then gives the last finite values with their rounds
        return {}
    return {agent: report["result"].get("last_not_finite") for agent, report in reports.items()}


def _name_entries(stems: Iterable[str], numbers: Sequence[float]) -> dict[str, str]:
    """Return the texts of a return value by series. The page has no room for more than ``MAX_SERIES``."""
    return {
        f"{stem}.{k}" if len(numbers) > 1 else stem: repr(number)
        for stem in stems
        for k, number in enumerate(numbers[:MAX_SERIES])
    }
