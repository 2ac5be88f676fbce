"""Read a scenario: file and command line in, a checked and fully resolved scenario out."""

from __future__ import annotations

import contextlib
import hashlib
import json
import re
import tomllib
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from pydantic import ValidationError

from vicinal.interface import plugins
from vicinal.interface._members_share import MEMBERS_SHARE
from vicinal.interface.errors import Invalid, ScenarioError, did_you_mean, invalid, shown
from vicinal.interface.game import Game
from vicinal.interface.plugins import BadFamily
from vicinal.topologies import custom, faults, membership
from vicinal.topologies.catalog import find
from vicinal.topologies.families import CustomFamily, MixedFamily, QuadraticFamily
from vicinal.topologies.graphs import build_graph
from vicinal.topologies.model import FromLinks, Learning, Record, Scenario
from vicinal.topologies.overrides import Overrides, apply
from vicinal.topologies.reporting import problems_of
from vicinal.topologies.text import NotText, decode

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from pathlib import Path

    import networkx as nx

    from vicinal.interface.environment import Environment
    from vicinal.interface.mechanism import Mechanism
    from vicinal.node.protocol.part import AgentConfig

# Optional keys that every resolved scenario contains. They distinguish it from a hand-written JSON file.
_RESOLVED_KEYS = frozenset(
    {"title", "seed", "learning", "synchrony", "stopping", "broker", "recovery", "record"}
)


@dataclass(frozen=True)
class LoadedScenario:
    """A scenario with every default filled in, the graph built and the utilities drawn.

    Attributes:
        spec: the sections as validated, overrides applied.
        path: the file it came from.
        text: that file as read.
        hash: sha256 (hex) of ``resolved()``; equal for scenarios that mean the same run.
        graph: agents ascending; edge i -> j means "i listens to j"; both directions if undirected.
        directed: whether the scenario says that edges have one direction.
        agents: ids, ascending.
        utilities: agent -> what it alone is told: where it has a utility, as ``vicinal.node.utilities.build``
            reads it, for instance ``{"family": "quadratic", "theta": [K numbers], "sigma": [K numbers]}``.
    """

    spec: Scenario
    path: Path
    text: str = field(repr=False)
    graph: nx.DiGraph = field(repr=False)
    directed: bool
    utilities: dict[str, dict[str, Any]] = field(repr=False)
    hash: str = field(init=False)

    def __post_init__(self) -> None:
        plain = self.resolved()
        plain["topology"].pop("labels", None)  # what agents are called changes nothing of a run
        content = json.dumps(plain, sort_keys=True, allow_nan=False)
        object.__setattr__(self, "hash", hashlib.sha256(content.encode()).hexdigest())

    @property
    def import_path(self) -> tuple[str, ...]:
        """Where else the agents must look for modules of the user's: in the folder of a scenario that names
        a class of its own."""
        return (
            tuple(dict.fromkeys(str(folder.resolve()) for folder in self._code_folders))
            if self._own_classes()
            else ()
        )

    @property
    def _code_folders(self) -> tuple[Path, ...]:
        """The scenario's folder, and the folders of the objects that a program passed in place of names."""
        return (self.path.parent, *self.graph.graph.get("code_folders", ()))

    @property
    def own_modules(self) -> tuple[Path, ...]:
        """The files beside the scenario that hold what it names ``module:Class``; of packages, none."""
        names = dict.fromkeys(name.partition(":")[0] for name in self._own_classes())
        modules = (folder / f"{name}.py" for folder in self._code_folders for name in names)
        return tuple(module for module in modules if module.is_file())

    def _own_classes(self) -> tuple[str, ...]:
        """What is named ``module:Class``."""
        spec = self.spec
        own = [spec.utilities.class_] if isinstance(spec.utilities, CustomFamily) else []
        if isinstance(spec.utilities, MixedFamily):
            own = [str(table.get("class", "")) for table in spec.utilities.agents.values()]
        named = [*own, spec.learning.dynamics, *_named(spec)]
        named += [name for part in (self.environment, self.family) for name in part.classes(spec).values()]
        if ":" in spec.mechanism.name:
            named += self.family.protocols.values()
        return tuple(name for name in named if ":" in name)

    @property
    def environment(self) -> Environment:
        """What there is and who wants it."""
        return plugins.environment(self.spec.environment.kind)

    @property
    def family(self) -> Mechanism:
        """How it is dealt out."""
        return plugins.family(self.spec.mechanism.name)

    @property
    def rules(self) -> dict[str, Any]:
        """As ``contract``; with ``own`` and ``graph`` a scenario is a ``Game`` to whoever takes one."""
        return self.contract()

    @property
    def own(self) -> dict[str, dict[str, Any]]:
        """As ``utilities``."""
        return self.utilities

    @property
    def private(self) -> dict[str, dict[str, Any]]:
        """Each agent's private input; the same as ``utilities``."""
        return self.utilities

    def game(self) -> Game:
        """The same without its file."""
        return Game(self.contract(), self.utilities, self.graph)

    @property
    def agents(self) -> tuple[str, ...]:
        """The agents' ids, ascending."""
        return tuple(self.graph)

    @property
    def labels(self) -> dict[str, str]:
        """Agent -> what it is called, where that is not its id."""
        return dict(self.graph.graph.get("labels", {}))

    @property
    def nodes(self) -> dict[str, Any]:
        """Agent -> the node that it is in the graph of a program; empty if no program has brought one."""
        return dict(self.graph.graph.get("nodes", {}))

    @property
    def notes(self) -> tuple[str, ...]:
        """What was merged, dropped or understood in a graph file, for whoever runs it."""
        return tuple(self.graph.graph.get("notes", ()))

    def contract(self) -> dict[str, Any]:
        """The public rules that every agent is told alike, as its family has them; JSON-able."""
        rules = self.family.rules(self.spec)
        if self.spec.recovery.capacity != "members":
            return rules
        return {**rules, MEMBERS_SHARE: {"key": self.environment.capacity_rule, "agents": len(self.graph)}}

    def _why_indivisible(self) -> str | None:
        """Return why ``recovery.capacity = "members"`` cannot be used, or None if it can."""
        reason = self.environment.why_indivisible(self.game())
        if reason is None and self.spec.synchrony.mode == "free":
            return 'members are counted in rounds, and synchrony.mode = "free"'
        return reason

    def parts(self, run: str) -> dict[str, AgentConfig]:
        """What each agent is told in run ``run``: its own utility, its own neighbours, the public rules."""
        recovery, recorded = self.spec.recovery, self.recorded
        parts = self.game().parts(
            run,
            record_every=self.spec.record.every,
            tick=self.spec.synchrony.period,
            on_down=recovery.on_down,
            grace=recovery.grace,
        )
        return {i: part if i in recorded else replace(part, record_every=0) for i, part in parts.items()}

    @property
    def recorded(self) -> frozenset[str]:
        """The agents whose measurements are kept: all, or ``record.agents`` of them, spread over the ids."""
        agents, most = self.agents, self.spec.record.agents
        if not self.spec.record.every:
            return frozenset()
        if len(agents) <= most:
            return frozenset(agents)
        return frozenset(agents[k * len(agents) // most] for k in range(most))

    def resolved(self) -> dict[str, Any]:
        """The scenario after defaults and draws: explicit graph, explicit utilities; JSON-able.

        It is itself a scenario: saved as a .json file, ``load_scenario`` reads it back with an equal hash.
        A password in ``broker.url`` is left out.
        """
        spec = self.spec
        spelt = self.environment.resolve(spec, self.utilities)
        plain = spec.model_dump(
            mode="json", exclude_none=True, exclude={"topology", "utilities", *spelt} - {"mechanism"}
        )
        edges = [[a, b] for a, b in self.graph.edges if self.directed or a < b]
        if spec.defaults == 1:
            del plain["defaults"]  # version 0.1 had no such key, and its runs must keep their hash
        if spec.record.agents == Record().agents:
            del plain["record"]["agents"]  # runs recorded before there was such a key keep their hash
        if spec.recovery.on_down == "wait":
            del plain["recovery"]["on_down"], plain["recovery"]["grace"]  # likewise
        plain["topology"] = {"nodes": list(self.agents), "edges": edges, "directed": self.directed}
        if self.labels:
            plain["topology"]["labels"] = self.labels
        plain |= spelt
        if not plain["mechanism"].get("unguaranteed"):
            # Runs recorded before there was such a key keep their hash.
            plain["mechanism"].pop("unguaranteed", None)
        if spec.broker.url is not None:
            parts = urlsplit(spec.broker.url)
            plain["broker"]["url"] = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
        return plain


def _named(spec: Scenario) -> tuple[str, str]:
    """What the file calls its environment and its mechanism."""
    return spec.environment.kind, spec.mechanism.name


def load_scenario(source: str | Path, overrides: Overrides = (), seed: int | None = None) -> LoadedScenario:
    """Read, check and resolve a scenario.

    Args:
        source: path of a TOML file (or of a ``resolved.json`` that a run left), or the name of a bundled
            scenario.
        overrides: ``dotted.key=value``, one or several; the value is read as TOML, or as a bare string if it
            is none. Or a mapping of dotted keys to values.
        seed: takes the place of the scenario's ``seed``; sections with a seed of their own keep it.
    Raises:
        ScenarioError: one line for each mistake: file, key path, value seen, what is expected.
    """
    path = find(source)
    text, data = read(path)
    origin = apply(data, overrides)
    return resolve(path, text, data, origin, seed)


def resolve(
    path: Path,
    text: str,
    data: dict[str, Any],
    origin: Mapping[str, str],
    seed: int | None = None,
) -> LoadedScenario:
    """Check a scenario that has been read, build its graph and draw what is drawn.

    Args:
        path: where it comes from, for messages and for the files that it names.
        text: as it was read.
        data: the same as tables; is changed.
        origin: dotted key -> what set it, where that is not the file.
        seed: as ``load_scenario`` has it.
    Raises:
        ScenarioError: as ``load_scenario``.
    """
    origin = dict(origin)
    if seed is not None:
        data["seed"] = seed
        origin["seed"] = "--seed"
    data.setdefault("name", re.sub(r"[^A-Za-z0-9_-]+", "-", path.stem)[:64])
    with reporting(path, data, origin):
        find_own(data, path.parent)
        spec = Scenario.model_validate(data)
        if spec.defaults == 1 and (legacy := getattr(spec.mechanism, "legacy_defaults", None)):
            # These keys had fixed defaults in version 0.1, which are part of the scenario's hash.
            spec = Scenario.model_validate({**data, "mechanism": legacy | data.get("mechanism", {})})
        environment, family = (
            plugins.environment(spec.environment.kind),
            plugins.family(spec.mechanism.name),
        )
        _check(spec, environment, family)
        for key, name in {**environment.classes(spec), **family.classes(spec)}.items():
            custom.find_in(path.parent, key, name)
        built = environment.graph(spec, path.parent)
        if built is not None:
            graph, directed = built
        elif isinstance(spec.topology, FromLinks):
            expected = f"no such key, because environment.kind = {shown(spec.environment.kind)}"
            raise invalid("topology.links", f"got {shown(spec.topology.links)}", expected)
        else:
            graph, directed = build_graph(spec.topology, spec.seed, path.parent)
        if spec.faults is not None:
            faults.check(spec.faults, tuple(graph), graph.edges)
        membership.check(spec, tuple(graph), directed, family.leaving)
        if ":" in spec.learning.dynamics:
            custom.check_dynamics(spec.learning.dynamics, path.parent)
        family.check_graph(spec, graph, directed)
        utilities = environment.build(spec, graph, path.parent)
        loaded = LoadedScenario(spec, path, text, graph, directed, utilities)
        if spec.recovery.capacity == "members" and (reason := loaded._why_indivisible()):
            raise invalid("recovery.capacity", 'got "members"', f"no such key, because {reason}")
    return loaded


@contextlib.contextmanager
def reporting(path: Path, data: Mapping[str, Any], origin: Mapping[str, str]) -> Iterator[None]:
    """Mistakes that are found inside as a ``ScenarioError`` that says where they are."""
    try:
        yield
    except ValidationError as error:
        raise ScenarioError.of(str(path), problems_of(error, data), origin) from None
    except BadFamily as error:
        raise ScenarioError(f"{path}: {error}") from None
    except Invalid as error:
        raise ScenarioError.of(str(path), error.problems, origin) from None


def read(path: Path) -> tuple[str, dict[str, Any]]:
    """A scenario file as text and as tables.

    Raises:
        ScenarioError: if it is neither TOML nor JSON.
    """
    try:
        text = decode(path.read_bytes())
    except NotText as error:
        raise ScenarioError(f"{path}: {error}; expected a TOML file, saved as UTF-8") from None
    except OSError as error:
        raise ScenarioError(f"{path}: cannot be read ({error.strerror}); expected a TOML file") from None
    try:
        data = json.loads(text) if path.suffix.lower() == ".json" else tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise ScenarioError(f"{path}: not TOML: {error}{_line(text, str(error))}") from None
    except ValueError as error:
        raise ScenarioError(f"{path}: not JSON: {error}") from None
    except RecursionError:
        raise ScenarioError(f"{path}: nested too deeply; expected a table of sections") from None
    if not isinstance(data, dict):
        raise ScenarioError(f"{path}: holds {type(data).__name__}; expected a table of sections")
    if path.suffix.lower() == ".json" and data.keys() >= _RESOLVED_KEYS:
        data.setdefault("defaults", 1)  # a resolved scenario without this key was written by version 0.1
    return text, data


def _line(text: str, message: str) -> str:
    """The line that a parser complains about, to be quoted after its message."""
    match = re.search(r"at line (\d+)", message)
    if match is None:
        return ""
    return f": {text.splitlines()[int(match[1]) - 1].strip()[:80]!r}"


def find_own(data: Mapping[str, Any], folder: Path) -> None:
    """Let a class beside the scenario be found that its environment or its mechanism names.

    Raises:
        Invalid: if Python has another module of that name.
    """
    for section, key in (("environment", "kind"), ("mechanism", "name")):
        named = data.get(section)
        if isinstance(named, dict) and ":" in str(named.get(key)):
            custom.find_in(folder, f"{section}.{key}", str(named[key]))


def _check(spec: Scenario, environment: Environment, family: Mechanism) -> None:
    """Whether the sections belong together.

    Raises:
        Invalid: naming the key that does not.
    """
    kind, name = _named(spec)
    if kind not in family.environments:
        able = [n for n in plugins.names() if kind in plugins.family(n).environments]
        expected = (
            f"{' or '.join(map(shown, able)) or 'another one'}, because environment.kind = {shown(kind)}"
        )
        raise invalid("mechanism.name", f"got {shown(name)}", expected + did_you_mean(name, able))
    family.check(spec)
    if not environment.takes_utilities and spec.utilities != QuadraticFamily():
        expected = f"no such section, because environment.kind = {shown(kind)}"
        raise invalid("utilities", "given", expected)
    if not family.takes_learning and spec.learning != Learning():
        got, expected = (
            f"got {shown(spec.learning.dynamics)}",
            f"no such section, because mechanism.name = {shown(name)}",
        )
        raise invalid("learning.dynamics", got, expected)
    if spec.synchrony.mode not in family.protocols:
        expected = f"{' or '.join(map(shown, family.protocols))}, because mechanism.name = {shown(name)}"
        raise invalid("synchrony.mode", f"got {shown(spec.synchrony.mode)}", expected)
