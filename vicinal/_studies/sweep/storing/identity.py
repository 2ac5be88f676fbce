"""What a sweep is, and the one comparison that tells whether a stored row is of the same sweep.

A sweep is its mode, its scenario with the graph and inputs, and the user's code. The grid and the seeds only
select its runs, and may change. ``sweep.json`` holds a hash of each part, and a row that of its drawn inputs.
"""

import hashlib
import json
import re
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._caller.scenario_code import list_needed_classes
from vicinal._studies.sweep.options import AGENT_KEY, INPUTS_KEY
from vicinal._studies.sweep.planning.source import InlineScenario
from vicinal._studies.sweep.running.cell import ATTRIBUTES_KEY, load_cell
from vicinal.errors import UserError
from vicinal.interface.errors import format_name_list
from vicinal.node._user_code.scripts.code_digest import digest_value
from vicinal.topologies import ScenarioError
from vicinal.topologies._sections.network_objects import without_backbone_positions
from vicinal.topologies._sections.overrides import key_of, parse_toml_value

if TYPE_CHECKING:
    from vicinal._studies.sweep.planning.grid import Grid, SweepCell
    from vicinal._studies.sweep.problems.drawn_sweep import DrawnSweep
    from vicinal._studies.sweep.running.cell import MetricsRow, SweepPlan
    from vicinal.topologies import LoadedScenario

# The runs that a part concerns, which are all or those with a ``key=value`` -> the part's name -> its hash.
# A name is a kind, such as ``scenario``, or a kind with a detail, such as ``code: STEP``.
type Parts = Mapping[str, Mapping[str, str]]

_ALL_RUNS = "all runs"
_DATA = "data"
_DRAWN = "graph, inputs or metrics"
_QUOTED_CODE_NAME = re.compile(r'"[^":\\]+:(?:[^"\\]|\\.)+"')  # `module:name` in JSON
_CLOSURE_NUMBER = re.compile(r'("__main__:[^"]+?)__\d+"')  # it may be another in the next cell of a notebook


class SweepIdentity:
    """The parts of a requested sweep. Create it before the first run, which may change the code's variables.

    Attributes:
        runs_users_code: whether the sweep runs any code besides that of vicinal and of libraries of graphs.
        names: the variables and attributes that the user's code mentions.
    """

    def __init__(
        self, plan: SweepPlan, variants: Sequence[LoadedScenario], grid: Grid, drawn: DrawnSweep | None
    ) -> None:
        self._plan = plan
        self._drawn = drawn
        self.names: set[str] = set()
        self.runs_users_code = not all(loaded._has_only_bundled_code for loaded in variants)
        self.runs_users_code |= plan.copies_script if drawn is None else drawn.has_users_code
        by_value = {
            f"{key}={text}": self._describe_value(key, text) for key, texts in grid.items() for text in texts
        }
        self.parts: Parts = {
            _ALL_RUNS: self._describe_all_runs(variants),
            **{runs: parts for runs, parts in by_value.items() if parts},
        }

    def _describe_all_runs(self, variants: Sequence[LoadedScenario]) -> dict[str, str]:
        plan = self._plan
        assert plan.inputs is not None
        first = variants[0]
        overrides = [x for x in plan.overrides if key_of(x).partition(".")[0] != "notices"]
        if self._drawn is not None:
            parts = {"scenario": "drawn", **self._describe_code(sorted(self._drawn.shared.items()))}
        elif isinstance(plan.source, InlineScenario) and plan.source.alternatives:
            parts = {"scenario": "by agent", "overrides": _hash_settings(overrides)}
        else:
            parts = self._describe_scenario(first.text, overrides, runs_function=first._runs_function)
            parts["overrides"] = _hash_settings(overrides)
        classes = {cls.__qualname__: cls for loaded in variants for cls in list_needed_classes(loaded)}
        for name, cls in classes.items():
            parts |= self._describe_code(cls, f"code: class {name}")
        files = {name: digest for loaded in variants for name, digest in loaded._bundle.digests.items()}
        included = [name for name in first._bundle.digests if not name.endswith(".py")]
        data = plan.inputs.name_data_digests(first.path.parent)
        return {
            "mode": "lockstep" if plan.lockstep else "virtual",
            **parts,
            "included files": _hash_settings(included),
            **{f"{'code' if x.endswith('.py') else 'included files'}: {x}": files[x] for x in files},
            **{f"{_DATA}: {name}": digest for name, digest in data.items()},
        }

    def _describe_value(self, key: str, text: str) -> dict[str, str]:
        """Return the parts that only the runs with one value of the grid have. Its text is in their rows."""
        source = self._plan.source
        if key == AGENT_KEY and isinstance(source, InlineScenario) and source.alternatives:
            if self._drawn is not None:
                return self._describe_code(self._drawn.agents[text])
            scenario = source.select(text)
            return self._describe_scenario(
                scenario.text, self._plan.overrides, runs_function=not scenario.runs_mechanism
            )
        names = _list_code_names(parse_toml_value(text)) if ":" in text else []
        return self._describe_code(names) if names else {}

    def _describe_scenario(
        self, text: str, overrides: Sequence[str], *, runs_function: bool
    ) -> dict[str, str]:
        """Return the parts of a scenario's text. Its title, ``[notices]`` and map do not count."""
        sections = (json.loads if text.lstrip().startswith("{") else tomllib.loads)(text)
        sections = {name: section for name, section in sections.items() if name not in ("title", "notices")}
        topology = sections.get("topology")
        attributes = topology.pop("attributes", None) if isinstance(topology, dict) else None
        values = [parse_toml_value(override.partition("=")[2]) for override in overrides]
        return {
            "scenario": _hash_settings(without_backbone_positions(sections)),
            f"{_DATA}: the attributes of the graph": _hash_settings(attributes if runs_function else None),
            **self._describe_code(_list_code_names([sections, values])),
        }

    def _describe_code(self, code: object, name: str = "code") -> dict[str, str]:
        digest = digest_value(code)
        self.names |= digest.names
        return {name: digest.text, **{f"code: {label}": text for label, text in digest.reached.items()}}

    def find_changes(
        self, stored: Parts, rows: Mapping[SweepCell, MetricsRow], cells: Sequence[SweepCell]
    ) -> Iterator[tuple[SweepCell, str]]:
        """Yield each stored run that this sweep would not give, with what differs, as in ``code (STEP)``.

        A part that only one side has is no change: another value of the grid may need a further file.

        Args:
            cells: the requested runs, whose draws are compared.
        """
        changed = {
            runs: [name for name, digest in parts.items() if stored.get(runs, {}).get(name, digest) != digest]
            for runs, parts in self.parts.items()
        }
        draws = {cell: cell.draw.digest for cell in cells if cell.draw}
        for cell, row in rows.items():
            concerned = [_ALL_RUNS, *(f"{key}={text}" for key, text in cell.values)]
            names = [name for runs in concerned for name in changed.get(runs, ())]
            if names and all(x.startswith(_DATA) for x in names) and self._has_same_scenario(cell, row):
                names = []
            if cell in draws and row.get(INPUTS_KEY) != draws[cell]:
                names.append(f"{_DRAWN}: in the run {cell._label}")
            if names:
                yield cell, _format_changes(names)

    def _has_same_scenario(self, cell: SweepCell, row: MetricsRow) -> bool:
        """Return whether changed data still give a run the same scenario.

        A file that is written again often has only a new time stamp, and a graph a layout that nobody reads.
        """
        try:
            loaded = load_cell(self._plan, cell)
        except ScenarioError, UserError:
            return False
        if ATTRIBUTES_KEY in row and row[ATTRIBUTES_KEY] != loaded._attributes_digest:
            return False
        return bool(row["hash"] == loaded.hash)

    def merge_with(self, stored: Parts) -> Parts:
        """Return the parts of a continued sweep, with those on which only earlier grids' rows depend."""
        return {
            runs: {**stored.get(runs, {}), **self.parts.get(runs, {})} for runs in {**stored, **self.parts}
        }


def _hash_settings(settings: object) -> str:
    text = _CLOSURE_NUMBER.sub(r'\1"', json.dumps(settings, default=str))
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _list_code_names(settings: Any) -> list[str]:
    """Return the texts in some settings that have the form ``module:name``."""
    names = _QUOTED_CODE_NAME.findall(json.dumps(settings, default=str))
    return [json.loads(name) for name in names if not name.startswith('"vicinal:')]  # which is a tag


def _format_changes(names: Sequence[str]) -> str:
    """Return a text such as ``mode and code (STEP, model.py)``."""
    details: dict[str, list[str]] = {}
    for name in dict.fromkeys(names):
        kind, _, detail = name.partition(": ")
        details.setdefault(kind, []).extend([detail] if detail else [])
    return " and ".join(f"{kind} ({format_name_list(x)})" if x else kind for kind, x in details.items())
