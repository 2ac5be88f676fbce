"""What a sweep plays: values of scenario keys times seeds, checked before anything runs."""

from __future__ import annotations

import itertools
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.interface.nearest import did_you_mean
from vicinal.runner.errors import UserError
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies.model import Scenario
from vicinal.topologies.overrides import parse_value
from vicinal.topologies.reporting import dotted_keys, keys_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from vicinal.topologies import LoadedScenario

# More runs than anybody waits for are a typing error.
MOST_CELLS = 1_000_000
# Combinations tried before a value is said to fit none of the others.
TRIES = 64
FEW = 8  # of them are looked at for what the seeds change

Grid = dict[str, tuple[str, ...]]  # key -> its values, as text


@dataclass(frozen=True, slots=True)
class Cell:
    """One run of a sweep.

    Attributes:
        values: (key, value as text), in the order of the grid.
        seed: the scenario's.
    """

    values: tuple[tuple[str, str], ...]
    seed: int

    @property
    def overrides(self) -> tuple[str, ...]:
        """As ``load_scenario`` takes them. A table comes before its keys, so it cannot overwrite them."""
        ordered = sorted(self.values, key=lambda pair: pair[0].count("."))
        return tuple(f"{key}={value}" for key, value in ordered)


def _overwritten(overrides: Sequence[str], grid: Grid) -> Iterator[str]:
    """Yield a warning for each ``--set`` that an axis of the grid overwrites."""
    for override in overrides:
        key = ".".join(part.strip() for part in override.partition("=")[0].split("."))
        if key in grid:
            yield f"--set {override} has no effect: --grid {key} overwrites it"
        elif table := next((axis for axis in grid if key.startswith(f"{axis}.")), None):
            yield f"--set {override} has no effect: --grid {table} overwrites it; use --grid {override}"


def read_grid(options: Sequence[str], source: str | None = None, overrides: Sequence[str] = ()) -> Grid:
    """Read ``key=v1,v2,...`` options. Commas inside brackets, braces and quotes belong to a value.

    Args:
        options: as given.
        source, overrides: the scenario, whose own classes may have keys of their own.
    Raises:
        UserError: naming the option that cannot be read, or the key that is none, with the nearest one.
    """
    grid: Grid = {}
    known = known_keys()
    for option in options:
        key, equals, text = option.partition("=")
        key = ".".join(part.strip() for part in key.split("."))
        values = tuple(dict.fromkeys(value.strip() for value in _split(text)))
        if not equals or not key or not all(values):
            raise UserError(f"--grid {option}: expected key=value,value,..., as in environment.eta=10.0,25.0")
        if key == "seed":
            raise UserError("--grid seed: seeds have their own option; use --seeds A-B")
        plain = ".".join(key.split(".")[:2])
        if plain not in known and (source is None or plain not in own_keys(source, overrides)):
            hint = did_you_mean(key, known) or did_you_mean(key.rpartition(".")[2], known)
            raise UserError(f"--grid {key}: not a scenario key; see docs/scenarios.md{hint}")
        if key in grid:
            raise UserError(f"--grid {key}: given twice; expected all its values in one option")
        grid[key] = values
    return grid


def known_keys() -> set[str]:
    """``section.key`` of every section of the file format, in whatever form, and the sections themselves."""
    return {*dotted_keys(), *Scenario.model_fields}


def own_keys(source: str, overrides: Sequence[str]) -> set[str]:
    """Likewise of the scenario's environment and mechanism, which may be classes beside it."""
    try:
        spec = load_scenario(source, overrides).spec
    except ScenarioError:
        return set()  # which is said when it is checked
    sections = {"environment": type(spec.environment), "mechanism": type(spec.mechanism)}
    return {f"{name}.{key}" for name, model in sections.items() for key in keys_of(model)}


def _split(text: str) -> list[str]:
    """At the commas outside brackets and quotes."""
    parts, depth, quote, start = [], 0, "", 0
    for k, letter in enumerate(text):
        if quote:
            quote = "" if letter == quote else quote
        elif letter in "\"'":
            quote = letter
        elif letter in "[{(":
            depth += 1
        elif letter in "]})":
            depth -= 1
        elif letter == "," and depth == 0:
            parts.append(text[start:k])
            start = k + 1
    return [*parts, text[start:]]


def combinations(grid: Grid) -> list[tuple[tuple[str, str], ...]]:
    """Every choice of one value a key; the last key varies fastest."""
    return [tuple(zip(grid, values, strict=True)) for values in itertools.product(*grid.values())]


def cells(grid: Grid, seeds: Sequence[int]) -> list[Cell]:
    """All runs: combination by combination, seeds ascending.

    Raises:
        UserError: if there are too many.
    """
    count = len(seeds)
    for values in grid.values():
        count *= len(values)
    if count > MOST_CELLS:
        raise UserError(f"{count:,} runs; expected {MOST_CELLS:,} at most")
    return [Cell(values, seed) for values in combinations(grid) for seed in seeds]


def check(source: str, overrides: Sequence[str], grid: Grid, seed: int) -> LoadedScenario:
    """Whether every value of the grid fits some combination of the others; what does not is a mistake.

    Combinations that cannot be are no mistake: they are found when it is their turn, and recorded.

    Returns:
        A combination that can be.
    Raises:
        UserError: with what the scenario says about a value that never fits.
    """
    good: LoadedScenario | None = None
    tried: dict[tuple[tuple[str, str], ...], LoadedScenario | str] = {}
    for key, value in [(k, v) for k, values in grid.items() for v in values] or [("", "")]:
        first = ""
        for combination in itertools.islice(_with(grid, key, value), TRIES):
            if combination not in tried:
                tried[combination] = _load(source, overrides, Cell(combination, seed))
            found = tried[combination]
            if not isinstance(found, str):
                good = good or found
                break
            first = first or found
        else:
            raise UserError(first.replace("(from --set ", "(from --grid "))
    assert good is not None
    return good


def seeds_matter(source: str, overrides: Sequence[str], grid: Grid, seeds: Sequence[int]) -> bool:
    """Whether another seed is another scenario, for some combination: another graph, others' utilities, other
    faults. Where it is not, runs over seeds are one run several times.
    """
    for combination in combinations(grid)[:FEW]:
        found = [_load(source, overrides, Cell(combination, seed)) for seed in seeds[:2]]
        drawn = []
        for loaded in found:
            if isinstance(loaded, str) or loaded.spec.faults is not None:
                return True  # what cannot be loaded is said when it is its turn
            drawn.append({**loaded.resolved(), "seed": None})
        if drawn[0] != drawn[-1]:
            return True
    return len(seeds) < 2


def _with(grid: Mapping[str, tuple[str, ...]], key: str, value: str) -> Iterator[tuple[tuple[str, str], ...]]:
    """Every combination with this value."""
    own = [(value,) if k == key else values for k, values in grid.items()]
    for values in itertools.product(*own):
        yield tuple(zip(grid, values, strict=True))


def _load(source: str, overrides: Sequence[str], cell: Cell) -> LoadedScenario | str:
    try:
        return load_scenario(source, [*overrides, *cell.overrides], cell.seed)
    except ScenarioError as error:
        return str(error)


def typed(grid: Grid) -> dict[str, dict[str, float | int | str]]:
    """Key -> value as text -> what stands for it in a table: numbers if all of a key's are, else text."""
    table: dict[str, dict[str, float | int | str]] = {}
    for key, values in grid.items():
        parsed = [parse_value(value) for value in values]
        if all(type(v) is int for v in parsed):
            table[key] = dict(zip(values, parsed, strict=True))
        elif all(type(v) in (int, float) for v in parsed):
            table[key] = {value: float(v) for value, v in zip(values, parsed, strict=True)}
        else:
            table[key] = {
                value: v if isinstance(v, str) else value for value, v in zip(values, parsed, strict=True)
            }
    return table
