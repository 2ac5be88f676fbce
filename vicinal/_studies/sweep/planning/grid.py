"""Parse and validate a sweep's grid of scenario values and seeds."""

import ast
import itertools
import json
import math
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from vicinal._base.spelling import choose_spelling
from vicinal._caller.request.ways import explain_grid_key
from vicinal._functions.expected_answer import postpone_expected_answer
from vicinal._studies.sweep.options import AGENT_KEY
from vicinal._studies.sweep.planning.grid_values import label_value
from vicinal._studies.sweep.planning.source import Draw, InlineScenario, SweepSource, load_sweep_scenario
from vicinal.errors import UserError
from vicinal.interface.suggestions import did_you_mean
from vicinal.topologies import ScenarioError
from vicinal.topologies._authoring.toml_format import format_value
from vicinal.topologies._loading.validation_errors import fields_by_key, list_settable_keys
from vicinal.topologies._sections.override_notices import read_spelled_value
from vicinal.topologies._sections.overrides import GridOverride, parse_toml_value
from vicinal.topologies.model import Scenario
from vicinal.topologies.scenario import repeat_dependent_checks

if TYPE_CHECKING:
    from vicinal.topologies import LoadedScenario

# The maximum number of runs in a sweep. A larger request is probably a typing error.
MAX_CELLS = 1_000_000
# To validate a swept value, try it with up to this many combinations of the other parameters. The value is
# rejected if none gives a valid scenario.
MAX_VALIDATION_TRIES = 64
SEED_TEST_COMBINATIONS = (
    8  # To decide whether the seed affects the runs, examine this many parameter combinations.
)
# These arguments of ``run`` may begin a key of the grid. Each stands for the key of that name in [mechanism].
_ARGUMENT_KEYS = (AGENT_KEY, "rules", "links")

Grid = dict[str, tuple[str, ...]]  # maps each swept scenario key to its values, as text


@dataclass(frozen=True, slots=True)
class SweepCell:
    """One run of a sweep.

    Attributes:
        values: (key, value as text) pairs, in the order of the grid.
        seed: the scenario's seed.
        draw: its graph and inputs, if functions draw them.
    """

    values: tuple[tuple[str, str], ...]
    seed: int
    draw: Draw | None = field(default=None, compare=False, repr=False)

    @property
    def overrides(self) -> tuple[str, ...]:
        """This run's parameter values as ``key=value`` overrides of the scenario. An override of a whole
        section (``a``) comes first, so that it cannot undo an override of one of its keys (``a.b``).
        """
        return tuple(f"{key}={value}" for key, value in sorted(self.values, key=_measure_depth))

    @property
    def _label(self) -> str:
        """The values and the seed, for a notice."""
        return " ".join([*(f"{key}={label_value(text)}" for key, text in self.values), f"seed={self.seed}"])


def _measure_depth(setting: tuple[str, str]) -> int:
    key = to_scenario_key(setting[0])
    return key.count(".") + key.count("[")


def to_scenario_key(key: str, *, runs_mechanism: bool = False) -> str:
    """Return the dotted scenario key that a key of the grid sets, as ``mechanism.links`` for ``links``.

    A mechanism's rules are the keys of its section, as in ``run``.
    """
    if runs_mechanism and key.startswith("rules."):
        return f"mechanism.{key.removeprefix('rules.')}"
    return f"mechanism.{key}" if key.partition(".")[0] in _ARGUMENT_KEYS else key


def is_scenario_key(key: object) -> bool:
    """Return whether a key of the grid belongs to the scenario, and so cannot go to a user's function."""
    return not (isinstance(key, str) and key.isidentifier()) or key in (
        *_ARGUMENT_KEYS,
        *Scenario.model_fields,
    )


def select_scenario(source: SweepSource, cell: SweepCell) -> SweepSource:
    """Return the scenario to which a run's values are applied."""
    if isinstance(source, InlineScenario) and source.alternatives:
        return source.select(dict(cell.values).get(AGENT_KEY))
    return source


def load_cell_scenario(
    source: SweepSource,
    overrides: Sequence[str],
    cell: SweepCell,
    literal_texts: Container[str] = (),
    last_overrides: Sequence[str] = (),
) -> LoadedScenario:
    """Load the scenario of one run. Its values are applied between ``overrides`` and ``last_overrides``."""
    values = quote_literal_texts(cell.overrides, literal_texts)
    source = select_scenario(source, cell)
    if isinstance(source, InlineScenario):
        if source.resolved is not None and source.resolved.spec.seed == cell.seed:
            repeat_dependent_checks(source.resolved)
            return source.resolved
        values = tuple(value for value in values if value.partition("=")[0] not in source.applied_keys)
    runs_mechanism = isinstance(source, InlineScenario) and source.runs_mechanism
    settings = []
    for value in values:
        key, _, text = value.partition("=")
        settings.append(GridOverride(f"{to_scenario_key(key, runs_mechanism=runs_mechanism)}={text}"))
    return load_sweep_scenario(source, [*overrides, *settings, *last_overrides], cell.seed)


def quote_literal_texts(overrides: Iterable[str], literal_texts: Container[str]) -> tuple[str, ...]:
    """Return ``key=value`` overrides, with quotes around the values of those in ``literal_texts``."""
    return tuple(_quote_value(override) if override in literal_texts else override for override in overrides)


def _quote_value(override: str) -> str:
    key, _, text = override.partition("=")
    return f"{key}={json.dumps(text, ensure_ascii=False)}"


def overwritten_set_warnings(overrides: Sequence[str], grid: Grid) -> Iterator[str]:
    """Yield a warning for each ``--set`` option that has no effect because a ``--grid`` option
    overwrites it.
    """
    axes = {to_scenario_key(axis): axis for axis in grid}
    for override in overrides:
        key = ".".join(part.strip() for part in override.partition("=")[0].split("."))
        given = choose_spelling(command=f"--set {override}", python=override)
        if key in axes:
            yield f"{given} has no effect: {_name_axis(axes[key])} overwrites it"
        elif table := next((axes[x] for x in axes if key.startswith((f"{x}.", f"{x}["))), None):
            instead = choose_spelling(command=f"--grid {override}", python=_name_axis(key))
            yield f"{given} has no effect: {_name_axis(table)} overwrites it; use {instead}"


def _name_axis(key: str) -> str:
    return choose_spelling(command=f"--grid {key}", python=f"grid[{key!r}]")


def parse_grid(
    options: Sequence[str], source: SweepSource | None = None, overrides: Sequence[str] = ()
) -> Grid:
    """Parse ``key=v1,v2,...`` options. Commas inside brackets, braces and quotes belong to a value.

    Args:
        options: the values of ``--grid``.
        source, overrides: the scenario, whose custom classes may define additional keys.
    Raises:
        UserError: if an option is malformed or a key is unknown. The message suggests the nearest key.
    """
    grid: Grid = {}
    for option in options:
        key, equals, text = option.partition("=")
        key = ".".join(part.strip() for part in key.split("."))
        values = tuple(dict.fromkeys(value.strip() for value in _split_at_top_level_commas(text)))
        if not equals or not key or not all(values):
            raise UserError(
                choose_spelling(
                    command=f"--grid {option}: expected key=value,value,..., as in environment.eta=10.0,25.0",
                    python=f"{_name_axis(key)}: expected a key with values that are not empty",
                )
            )
        if key == "seed":
            instead = choose_spelling(command="--seeds A-B", python="seeds=")
            raise UserError(f"{_name_axis(key)}: seeds have their own option; use {instead}")
        if key.partition(".")[0] == "notices":
            instead = choose_spelling(command="--set", python="overrides=")
            raise UserError(f"{_name_axis(key)}: applies to the whole sweep; use {instead}")
        section_key = ".".join(key.partition("[")[0].split(".")[:2])
        is_known = section_key in scenario_format_keys(section_key.partition(".")[0])
        is_argument = key.removeprefix("mechanism.").partition(".")[0] in _ARGUMENT_KEYS
        if not (is_known or is_argument or _is_custom_key(section_key, source, overrides, options)):
            known = {*scenario_format_keys(), *_ARGUMENT_KEYS}
            last_word = key.rpartition(".")[2]
            hint = explain_grid_key(key) or did_you_mean(key, known) or did_you_mean(last_word, known)
            of_function = choose_spelling(command="", python=" a parameter of a function that draws,")
            raise UserError(
                f"{_name_axis(key)}: not a scenario key; expected agent, rules.NAME, links.NAME,"
                f"{of_function} or a key of docs/guides/scenarios.md{hint}"
            )
        if to_scenario_key(key) in map(to_scenario_key, grid):
            raise UserError(f"{_name_axis(key)}: given twice; expected all its values together")
        grid[key] = values
    return grid


def _is_custom_key(
    key: str, source: SweepSource | None, overrides: Sequence[str], options: Sequence[str]
) -> bool:
    """Return whether ``section.key`` may be a setting of one of the user's classes, or of a utility."""
    if source is None:
        return False
    try:
        with postpone_expected_answer():
            loaded = load_sweep_scenario(source, overrides)
    except ScenarioError:
        return True  # A class may require this key. Other errors are reported when the grid is validated.
    if key.startswith("utilities."):
        inputs = loaded.private.values()
        return any(key.removeprefix("utilities.") in own.get("valuation", own) for own in inputs)
    if not key.startswith("learning."):
        return key in plugin_setting_keys(source, overrides)
    # A custom dynamic takes any key, and its constructor decides when the grid is validated.
    if any(option.startswith("learning") and ":" in option for option in (*overrides, *options)):
        return True
    return ":" in loaded.spec.learning.dynamics


def scenario_format_keys(needed: str | None = None) -> set[str]:
    """Return all section names and ``section.key`` names, or at least those of the section ``needed``."""
    return {*list_settable_keys(needed), *Scenario.model_fields}


def plugin_setting_keys(source: SweepSource, overrides: Sequence[str]) -> set[str]:
    """Return the ``section.key`` names of the settings that the scenario's environment and mechanism
    accept. Either may be a user-defined class with its own settings.
    """
    try:
        with postpone_expected_answer():
            scenario = load_sweep_scenario(source, overrides).spec
    except ScenarioError:
        return set()  # The invalid scenario is reported later, when the grid is validated.
    sections = {"environment": type(scenario.environment), "mechanism": type(scenario.mechanism)}
    return {f"{name}.{key}" for name, model in sections.items() for key in fields_by_key(model)}


def _split_at_top_level_commas(text: str) -> list[str]:
    """Split text at the commas outside brackets and quotes."""
    parts: list[str] = []
    depth = 0
    quote = ""
    start = 0
    is_escaped = False
    for k, letter in enumerate(text):
        if is_escaped or (quote == '"' and letter == "\\"):
            is_escaped = not is_escaped
        elif quote:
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


def respell_values(source: SweepSource, overrides: Sequence[str], grid: Grid) -> Grid:
    """Return a typed grid with the TOML for each ``False`` or ``.5`` that the scenario does not read as text.

    The table then holds what the agents get.
    """

    def respell(key: str, text: str) -> str:
        if parse_toml_value(text) != text or (spelled := read_spelled_value(text)) is None:
            return text
        first = {name: values[0] for name, values in grid.items()}
        typed, valid = (
            _load_cell_scenario(source, overrides, SweepCell(tuple((first | {key: x}).items()), 0))
            for x in (text, format_value(spelled))
        )
        is_same = not isinstance(typed, str) and not isinstance(valid, str) and typed.hash == valid.hash
        return format_value(spelled) if is_same else text

    return {key: tuple(dict.fromkeys(respell(key, text) for text in texts)) for key, texts in grid.items()}


def grid_combinations(grid: Grid) -> list[tuple[tuple[str, str], ...]]:
    """Return all combinations of one value per key. The last key varies fastest."""
    return [tuple(zip(grid, values, strict=True)) for values in itertools.product(*grid.values())]


def require_few_runs(lengths: Sequence[int]) -> None:
    """Raise ``UserError`` if seeds and keys with these numbers of values give too many runs."""
    if (count := math.prod(lengths)) > MAX_CELLS:
        raise UserError(f"{count:,} runs; expected {MAX_CELLS:,} at most")


def list_values[T](values: Iterable[T]) -> list[T]:
    """Return the seeds or a key's values as a list, but refuse too many before they fill the memory."""
    if isinstance(values, range):
        require_few_runs([-((values.start - values.stop) // values.step)])  # `len` may overflow
    listed = list(itertools.islice(values, MAX_CELLS + 1))
    if len(listed) > MAX_CELLS:
        raise UserError(f"over {MAX_CELLS:,} runs; expected {MAX_CELLS:,} at most")
    return listed


def list_cells(grid: Grid, seeds: Sequence[int]) -> list[SweepCell]:
    """Return one ``SweepCell`` for each run of the sweep, ordered by parameter combination and then by seed.

    Raises:
        UserError: if there are too many.
    """
    require_few_runs([len(seeds), *map(len, grid.values())])
    return [SweepCell(values, seed) for values in grid_combinations(grid) for seed in seeds]


def load_grid_variants(
    source: SweepSource, overrides: Sequence[str], grid: Grid, seed: int, literal_texts: Container[str] = ()
) -> list[LoadedScenario]:
    """Check that each value in the grid gives a valid scenario in at least one combination with the other
    parameters.

    Individual invalid combinations are allowed. Their errors are recorded when the sweep reaches them.
    ``literal_texts`` is as in ``SweepPlan``.

    Returns:
        The scenarios of valid combinations, in which every value of the grid occurs.
    Raises:
        UserError: with the scenario's error, if a value is invalid in every combination tried.
    """
    tried: dict[tuple[tuple[str, str], ...], LoadedScenario | str] = {}
    for key, value in [(k, v) for k, values in grid.items() for v in values] or [("", "")]:
        first_error = ""
        for combination in itertools.islice(_combinations_with_value(grid, key, value), MAX_VALIDATION_TRIES):
            if combination not in tried:
                tried[combination] = _load_cell_scenario(
                    source, overrides, SweepCell(combination, seed), literal_texts
                )
            outcome = tried[combination]
            if not isinstance(outcome, str):
                break
            first_error = first_error or outcome
        else:
            raise UserError(first_error)
    return [loaded for loaded in tried.values() if not isinstance(loaded, str)]


def may_read_seed(loaded: LoadedScenario) -> bool:
    """Return whether the user's code reads an attribute ``seed``, such as ``config.seed``. A call such as
    ``random.seed(0)`` does not count. For a function, an attribute ``random`` counts too.
    """
    seeded = {"seed", "random"} if loaded._runs_function else {"seed"}
    for name, code in loaded._bundle.contents.items():
        if not name.endswith(".py") or not any(word.encode() in code for word in seeded):
            continue
        try:
            nodes = list(ast.walk(ast.parse(code)))
        except SyntaxError, ValueError:
            continue  # an included file that no agent can import
        called = {node.func for node in nodes if isinstance(node, ast.Call)}
        read = (node for node in set(nodes) - called if isinstance(node, ast.Attribute))
        if any(node.attr in seeded and ast.unparse(node.value) not in ("np", "numpy") for node in read):
            return True
    return False


def seeds_matter(source: SweepSource, overrides: Sequence[str], grid: Grid, seeds: Sequence[int]) -> bool:
    """Return whether the seed changes the graph, utilities, faults or order of messages for some
    combination of parameters.

    If it does not, all seeds repeat the same run.
    """
    for combination in grid_combinations(grid)[:SEED_TEST_COMBINATIONS]:
        if _seeds_change(source, overrides, combination, seeds[:2]):
            return True
    return len(seeds) < 2


def is_known_to_ignore_seeds(
    source: SweepSource, overrides: Sequence[str], grid: Grid, seeds: Sequence[int]
) -> bool:
    """Return whether each value of the grid gives the same run for all seeds. A user's code may not."""
    settings = [(key, value) for key, values in grid.items() for value in values] or [("", "")]
    for combination in dict.fromkeys(next(_combinations_with_value(grid, *x)) for x in settings):
        loaded = _load_cell_scenario(source, overrides, SweepCell(combination, seeds[0]))
        if isinstance(loaded, str) or loaded._runs_function or not loaded._has_only_bundled_code:
            return False
        if _seeds_change(source, overrides, combination, seeds):
            return False
    return True


def _seeds_change(
    source: SweepSource,
    overrides: Sequence[str],
    combination: tuple[tuple[str, str], ...],
    seeds: Sequence[int],
) -> bool:
    """Return whether these seeds may give different runs for one combination of values."""
    first = None
    for seed in seeds:
        loaded = _load_cell_scenario(source, overrides, SweepCell(combination, seed))
        # Faults depend on the seed, and so do the delays of messages, which asynchronous agents notice.
        if isinstance(loaded, str) or loaded.spec.faults is not None or loaded.spec.synchrony.mode == "free":
            return True
        # A mechanism may derive a lottery or an agent's secret from the seed.
        given = json.dumps([{**loaded.resolved(), "seed": None}, loaded.rules, loaded.private], default=repr)
        first = first or given
        if given != first:
            return True
    return False


def _combinations_with_value(
    grid: Mapping[str, tuple[str, ...]], key: str, value: str
) -> Iterator[tuple[tuple[str, str], ...]]:
    """Yield every combination of the grid's parameter values in which ``key`` equals ``value``."""
    choices = [(value,) if k == key else values for k, values in grid.items()]
    for values in itertools.product(*choices):
        yield tuple(zip(grid, values, strict=True))


def _load_cell_scenario(
    source: SweepSource, overrides: Sequence[str], cell: SweepCell, literal_texts: Container[str] = ()
) -> LoadedScenario | str:
    try:
        return load_cell_scenario(source, overrides, cell, literal_texts)
    except ScenarioError as error:
        return str(error)
