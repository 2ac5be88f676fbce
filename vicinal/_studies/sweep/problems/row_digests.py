"""The digest by which a row is reused, if its sweep draws graphs or inputs, or has a script's code.

It covers what ``sweep.json`` cannot: all that differs between the rows, or has no file.
"""

import json
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._caller.scripts.code_digest import Digest, DigestRules, digest_value
from vicinal._caller.scripts.copying import list_needed_classes
from vicinal._studies.sweep.options import AGENT_KEY, INPUTS_KEY
from vicinal._studies.sweep.planning.grid import select_scenario
from vicinal._studies.sweep.planning.grid_functions import find_script_names
from vicinal._studies.sweep.planning.source import InlineScenario
from vicinal._studies.sweep.storing.identity import StaleSweep
from vicinal.interface.errors import format_name_list
from vicinal.topologies._sections.overrides import key_of, parse_toml_value

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._studies.sweep.planning.grid import SweepCell
    from vicinal._studies.sweep.problems.drawn_sweep import DrawnSweep
    from vicinal._studies.sweep.running.cell import MetricsRow, SweepPlan
    from vicinal._studies.sweep.storing.finished_cells import FinishedCells
    from vicinal._studies.sweep.storing.stored_digests import StoredDigests
    from vicinal.topologies import LoadedScenario

# What the two words of a digest cover.
_INPUTS = "graph, rules, metrics or other inputs"
_CODE = "code, a value, file or setting that the code gets, or minor version of Python"


class RowDigests:
    """The digests of a sweep's rows. Create it before the first run, which starts from the code as it is now.

    Attributes:
        obstacle: why the code cannot be compared with that of a later call, if so.
        stored: the rules by which they are computed.
        names: the variables and attributes that the user's code mentions.
    """

    def __init__(
        self,
        plan: SweepPlan,
        variants: Sequence[LoadedScenario],
        cells: Sequence[SweepCell],
        drawn: DrawnSweep | None,
        stored: StoredDigests,
    ) -> None:
        self.stored = stored
        self._plan = plan
        self._drawn = drawn
        self._code_of_file = sorted(find_script_names([variants[0].text.replace("'", '"')]))
        self._classes = list(dict.fromkeys(x for loaded in variants for x in list_needed_classes(loaded)))
        self._draws = {cell: cell.draw.digest if cell.draw else "-" for cell in cells}
        self._code, found = self._digest_code(cells, stored.rules)
        self.obstacle = next((digest.obstacle for digest in found if digest.obstacle), None)
        self._files = sorted({name for digest in found for name in digest.files})
        self.names = frozenset().union(*(digest.names for digest in found))

    def __getitem__(self, cell: SweepCell) -> str:
        return f"{self._draws[cell]} {self._code[cell.values]}"

    def require_unchanged(self, directory: Path, rows: Mapping[SweepCell, MetricsRow]) -> None:
        """Raise ``StaleSweep`` if a stored result of one of these runs has another digest."""
        for cell, row in rows.items():
            if row["error"] is None and (part := self._find_changed_part(cell, row)) is not None:
                raise StaleSweep(directory, self._describe_change(part, cell))

    def forget_outdated_errors(self, finished: FinishedCells) -> None:
        """Have the runs repeated that raised an error with other code or inputs, which may be mended now."""
        for cell in self._draws.keys() & finished.done.keys():
            row = finished.done[cell]
            if row["error"] is not None and self._find_changed_part(cell, row) is not None:
                del finished.done[cell]

    def _find_changed_part(self, cell: SweepCell, row: MetricsRow) -> str | None:
        """Return what differs from a row's digest. The graph of a seed that is left out is not compared."""
        if cell.values not in self._code:
            return None
        inputs, code = row[INPUTS_KEY].split()
        if cell in self._draws and inputs != self._draws[cell]:
            return _INPUTS
        return _CODE if code != self._code[cell.values] else None

    def _describe_change(self, part: str, cell: SweepCell) -> str:
        if self.obstacle is not None:
            return f"whose code cannot be compared with yours ({self.obstacle})"
        text = f"that differs in its {part}, as in the run {cell._label}"
        if self._files and part == _CODE:
            text += f" (even if it writes them, these files count: {format_name_list(self._files)})"
        return text

    def _digest_code(
        self, cells: Sequence[SweepCell], rules: DigestRules
    ) -> tuple[dict[tuple[tuple[str, str], ...], str], list[Digest]]:
        """Return the second word of the digest for each combination of values, and all that those join."""
        source = self._plan.source
        applied = source.applied_keys if isinstance(source, InlineScenario) else frozenset()
        by_agent: dict[str | None, Digest] = {}
        by_value: dict[str, Digest] = {}
        words = {}
        for cell in cells:
            agent = dict(cell.values)[AGENT_KEY] if AGENT_KEY in applied else None
            if agent not in by_agent:
                by_agent[agent] = digest_value((self._list_settings(cell, agent), self._classes), rules)
            # A value's text identifies its row, but not the code or the file that it may name.
            texts = [text for key, text in cell.values if key not in applied]
            for text in set(texts) - by_value.keys():
                by_value[text] = digest_value(parse_toml_value(text), rules)
            words[cell.values] = "".join(x.text for x in (by_agent[agent], *map(by_value.__getitem__, texts)))
        return words, [*by_agent.values(), *by_value.values()]

    def _list_settings(self, cell: SweepCell, agent: str | None) -> object:
        """Return what all runs of one agent share. ``[notices]`` does not count, as in ``sweep.json``."""
        if self._drawn is not None:
            return sorted({**self._drawn.shared, "agent": self._drawn.agents[agent]}.items())
        scenario = select_scenario(self._plan.source, cell)
        overrides = read_overrides(self._plan.overrides)
        if isinstance(scenario, InlineScenario):
            return json.loads(scenario.text) | {"notices": None}, overrides
        return self._code_of_file, overrides


def read_overrides(overrides: Any) -> list[tuple[str, object]]:
    """Return the keys and values of overrides, apart from those of ``[notices]``."""
    if not isinstance(overrides, Mapping):
        texts = [overrides] if isinstance(overrides, str) else overrides
        pairs = [(key_of(text), parse_toml_value(text.partition("=")[2])) for text in texts]
    else:
        pairs = [(key_of(key), value) for key, value in overrides.items()]
    return [(key, value) for key, value in pairs if key.partition(".")[0] != "notices"]
