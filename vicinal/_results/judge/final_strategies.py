"""Read the agents' final strategies from a run's directory.

They may be much larger than the rest of a result, such as N + 1 rows for each of N agents. So ``result.json``
does not repeat them, and they are read when somebody asks. A run without a directory, as in a sweep, keeps
them in its result.
"""

from collections.abc import Mapping
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal._results.judge.outcome_table import index_by_node
from vicinal._results.record.run_files.final_reports import REPORTS_FILE, read_final_reports
from vicinal.errors import UserError
from vicinal.interface.plugins import BadFamily

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result

# The key of the presentation under which a result without a directory has attribute -> agent -> strategy.
_KEPT = "strategies"


def list_strategy_names(result: Result) -> list[str]:
    """Return the attributes that ``read_strategies`` can give to a result."""
    if result.run_dir is None:
        return list(result.presentation.get(_KEPT, ()))
    return list(get_strategy_fields(result)) if Path(result.run_dir, REPORTS_FILE).is_file() else []


def has_strategies(result: Result, name: str) -> bool:
    """Return whether an attribute is one for ``read_strategies``, even if a directory has lost its files."""
    return name in (list_strategy_names(result) if result.run_dir is None else get_strategy_fields(result))


def keep_strategies(result: Result, reports: Mapping[str, Mapping[str, Any]]) -> None:
    """Keep the strategies in the result of a run that has no directory to read them from."""
    results = {agent: report["result"] for agent, report in reports.items() if report["result"] is not None}
    kept = {
        name: {agent: fields[field] for agent, fields in results.items()}
        for name, field in get_strategy_fields(result).items()
        if all(field in fields for fields in results.values())
    }
    if kept:
        result.presentation[_KEPT] = kept


def get_strategy_fields(result: Result) -> Mapping[str, str]:
    """Return attribute -> field of an agent's result. A mechanism that cannot be loaded has no strategies."""
    try:
        return result.family._strategy_fields
    except BadFamily:  # a pickled result may be read without the user's code
        return {}


def read_strategies(result: Result, name: str) -> Any:
    """Return agent -> strategy, for each agent that has an allocation.

    Raises:
        AttributeError: if the run's directory does not hold them.
    """
    is_kept = result.run_dir is None
    reported = result.presentation[_KEPT][name] if is_kept else _read_from_directory(result, name)
    strategies = {agent: reported[agent] for agent in result.numbers["allocation"]}
    return index_by_node({name: strategies}, result.nodes)[name]


def _read_from_directory(result: Result, name: str) -> dict[str, Any]:
    path = Path(str(result.run_dir), REPORTS_FILE).absolute()
    members = {agent for component in result.components for agent in component.agents}
    agents = tuple(sorted(members.union(result.left, result.died)))
    field = result.family._strategy_fields[name]
    try:
        return _read_field(path, path.stat().st_mtime_ns, agents, field)
    except (OSError, UserError) as error:
        raise AttributeError(f"{name} is read from the run's directory: {error}") from None
    except KeyError:
        raise AttributeError(f"{path}: the agents of this run did not report their {name}") from None


@lru_cache(maxsize=1)  # a loop over the agents asks for the attribute again and again
def _read_field(path: Path, modified: int, agents: tuple[str, ...], field: str) -> dict[str, Any]:
    reports = read_final_reports(path.parent, agents, some=True)
    return {agent: report["result"][field] for agent, report in reports.items()}
