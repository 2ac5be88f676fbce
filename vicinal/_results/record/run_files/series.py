"""What has become of each seed of a lab's series."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal._results.record.run_files.directory import read_json_object
from vicinal._results.record.run_files.machines import read_meta_entry
from vicinal.interface.errors import format_name_list

if TYPE_CHECKING:
    from pathlib import Path


@dataclass(frozen=True)
class Series:
    """The seeds of a series, each in one of three groups, in ascending order.

    Attributes:
        finished: seed -> the directory of its run, which has a result.
        errors: seed -> the error that ended its run.
        unplayed: those that are to come, in progress or interrupted. Version 0.10 stored only begun ones.
    """

    finished: dict[int, Path]
    errors: dict[int, str]
    unplayed: list[int]

    def describe_setbacks(self) -> str:
        """Name the seeds that have failed or are not yet played, or return "" if all have passed."""
        results = {seed: read_json_object(run / "result.json") for seed, run in self.finished.items()}
        failed = sorted([*self.errors, *(seed for seed in results if not results[seed]["kept_promise"])])
        groups = {"failed": failed, "not yet played": self.unplayed}
        return "; ".join(
            f"{state}: seed {format_name_list([str(seed) for seed in seeds], 20)}"
            for state, seeds in groups.items()
            if seeds
        )


def read_series(run: Path) -> Series | None:
    """Return the series of a run, from the directories beside it, or None if it belongs to none."""
    if (name := read_meta_entry(run, "series")) is None:
        return None
    # A seed that the agents began anew has a later directory, whose name ends in .2, .3 and so on.
    beside = (meta.parent for meta in run.parent.glob("*/meta.json"))
    others = sorted(beside, key=lambda path: (len(path.name), path))
    latest = {int(read_meta_entry(x, "seed")): x for x in others if read_meta_entry(x, "series") == name}
    series = Series({}, {}, [])
    for seed in sorted({*latest, *(read_meta_entry(run, "series_seeds") or ())}):
        if seed in latest and (latest[seed] / "result.json").exists():
            series.finished[seed] = latest[seed]
        elif seed in latest and (error := read_run_error(latest[seed])):
            series.errors[seed] = error
        else:
            series.unplayed.append(seed)
    return series


def read_run_error(run: Path) -> str | None:
    """Return why a run has failed. It has not if only its recorder was interrupted, which can continue."""
    if not (run / "failed.json").exists():
        return None
    failure = read_json_object(run / "failed.json")
    error = str(failure["error"])
    # Version 0.11 stored only the text.
    return None if failure.get("interrupted", error.startswith("interrupted")) else error
