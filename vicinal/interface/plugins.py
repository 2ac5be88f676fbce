"""Every family of mechanisms and every environment, by name: those in folders here, those of installed
packages, and a class beside the scenario.

A folder says in its ``__init__.py`` what is in it, ``FAMILIES = {"name": "module:Class"}`` and
``ENVIRONMENTS`` likewise; a package by entry points of the groups ``vicinal.mechanisms`` and
``vicinal.environments``. Nothing of a family is imported before its name is asked for.
"""

from __future__ import annotations

import ast
import functools
import importlib.util
import pkgutil
from dataclasses import dataclass
from importlib import import_module
from importlib.machinery import PathFinder
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal.interface.environment import Environment
from vicinal.interface.mechanism import PRIVATE_INPUTS, Mechanism
from vicinal.node.protocol.imports import resolve

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from vicinal.interface.reproduction import Reproduction
    from vicinal.interface.section import Section

# What the processes of agents must not import: it takes longer than all the rest of their start.
HEAVY = ("pydantic", "networkx", "pyarrow", "matplotlib", "rich", "vicinal.runner", "vicinal.topologies")


# Of the environment, and of the mechanism, that a scenario means that names none.
USUAL = "private-goods"

# The package that is searched for bundled plugins.
_BUNDLED = "vicinal.mechanisms"
# These plugins only carry a user's code, so they are not listed among the mechanisms and environments.
_ADAPTERS = {
    ("mechanisms", "protocol"): "vicinal.interface._bare_protocol:BareProtocol",
    ("environments", PRIVATE_INPUTS): "vicinal.interface._private_inputs:PrivateInputs",
}


class BadFamily(Exception):
    """A family or an environment that cannot be used; one line that names it and where it comes from."""


@dataclass(frozen=True, slots=True)
class _Place:
    """Where something is.

    Attributes:
        source: the package that brings it, in words. name: as ``module:Class``.
    """

    source: str
    name: str


@functools.cache
def _places(kind: str) -> Mapping[str, _Place]:
    """Name -> where; ``kind`` is ``mechanisms``, ``environments`` or ``reproductions``.

    Raises:
        BadFamily: if two have one name.
    """
    brought = _entry_points().select(group=f"vicinal.{kind}")
    found: dict[str, _Place] = {}
    for name, place in [*_bundled(kind), *((e.name, _of(e)) for e in brought)]:
        if name in found and found[name] != place:
            taken = f"{kind[:-1]} {name!r} ({place.name}) is taken by {found[name].source}"
            raise BadFamily(f"{place.source}: {taken}; expected a unique name")
        found[name] = place
    return found


@functools.cache
def _entry_points() -> Any:
    """Of all groups, for each look reads a file of every package that is installed."""
    from importlib.metadata import entry_points  # late: it brings `socket` and some 60 modules

    return entry_points()


def _of(entry: Any) -> _Place:
    return _Place(f"package {entry.dist.name if entry.dist is not None else '?'}", entry.value)


def _bundled(kind: str) -> Iterator[tuple[str, _Place]]:
    attribute = {"mechanisms": "FAMILIES", "environments": "ENVIRONMENTS"}.get(kind, "REPRODUCTIONS")
    mechanisms = import_module(_BUNDLED)
    for folder in sorted(module.name for module in pkgutil.iter_modules(mechanisms.__path__) if module.ispkg):
        # Not by its full name, for which the folder would be imported.
        if PathFinder.find_spec("mechanism", [f"{path}/{folder}" for path in mechanisms.__path__]) is None:
            continue  # what families share
        package = import_module(f"{_BUNDLED}.{folder}")
        for name, place in getattr(package, attribute, {}).items():
            yield name, _Place("vicinal", f"{package.__name__}.{place}")


def names() -> tuple[str, ...]:
    """The names that ``mechanism.name`` may have, beside ``module:Class``."""
    return tuple(_places("mechanisms"))


def kinds() -> tuple[str, ...]:
    """The names that ``environment.kind`` may have, beside ``module:Class``."""
    return tuple(_places("environments"))


@functools.cache
def family(name: str) -> Mechanism:
    """The family of this name.

    Raises:
        KeyError: if there is none.
        BadFamily: if it cannot be used.
    """
    place = _place("mechanisms", name)
    found: Mechanism = _made(place, Mechanism)
    what = f"{place.source}: mechanism {name!r} ({place.name})"
    _apply_defaults(found, "name", name)
    if found._declared_outcome is not None:
        vars(found)["outcome_keys"] = found.outcome_keys | {
            column.key for column in found._declared_outcome.columns
        }
    for method in ("judge", "checks") if found._declared_outcome is None else ():
        if getattr(type(found), method) is getattr(Mechanism, method):
            raise BadFamily(
                f"{what} has no {method}(); implement it, or declare `outcome` to get the default"
            )
    if not hasattr(found, "protocols"):
        raise BadFamily(f"{what} has no protocols; declare them, or subclass DirectMechanism")
    imported = (
        list(found.protocols.values()) if place.source != "vicinal" else []
    )  # tests cover the bundled ones
    if imported:
        from vicinal.interface.direct import DirectMechanism

        if isinstance(found, DirectMechanism):
            imported = [place.name]
            for method in ("protocol", "utility"):
                if getattr(type(found), method) is getattr(DirectMechanism, method):
                    raise BadFamily(f"{what} has no {method}(); every DirectMechanism must implement it")
    for life in imported:
        if found_heavy := heavy(life.partition(":")[0]):
            raise BadFamily(
                f"{what}: the agents run {life}, which imports {found_heavy}; move that import into "
                "a function or another module, so that agents start fast"
            )
    return found


@functools.cache
def environment(kind: str) -> Environment:
    """The environment of this kind; raises as ``family``."""
    found: Environment = _made(_place("environments", kind), Environment)
    _apply_defaults(found, "kind", kind)
    return found


def _apply_defaults(plugin: Mechanism | Environment, key: str, name: str) -> None:
    """Give a plugin the name that it was found by and a derived section, unless it declares its own."""
    from vicinal.interface.section import _derive_section

    if not hasattr(plugin, key):
        vars(plugin)[key] = name
    if not hasattr(plugin, "section"):
        vars(plugin)["section"] = _derive_section(type(plugin), key)


def sections(name: str) -> tuple[type[Section], ...]:
    """The models that the section ``environment`` or ``mechanism`` may have, each once."""
    if name == "environment":
        return tuple(dict.fromkeys(environment(kind).section for kind in kinds()))
    return tuple(dict.fromkeys(family(each).section for each in names()))


def reproductions() -> Mapping[str, _Place]:
    """The published figures that ``vicinal reproduce`` knows, by name."""
    return _places("reproductions")


def reproduction(name: str) -> Reproduction:
    """One of them; raises as ``family``."""
    found: Reproduction = _made(_place("reproductions", name), object)
    return found


def _place(kind: str, name: str) -> _Place:
    if (kind, name) in _ADAPTERS and name not in _places(kind):
        return _Place("vicinal", _ADAPTERS[kind, name])
    return _Place("the scenario's folder", name) if ":" in name else _places(kind)[name]


def _made(place: _Place, kind: type[Any]) -> Any:
    try:
        found = resolve(place.name)
        made = found() if isinstance(found, type) else found
    except Exception as error:  # of somebody else's module: whatever it is
        raise BadFamily(f"{place.source}: {place.name} cannot be loaded: {error}") from error
    if not isinstance(made, kind):
        raise BadFamily(
            f"{place.source}: {place.name} is a {type(made).__name__}; expected a {kind.__name__} of "
            "vicinal.mechanisms"
        )
    return made


def heavy(module: str) -> str | None:
    """What a module imports at its top that agents must not, itself or by modules of its own package."""
    package, seen, todo = module.partition(".")[0], set[str](), [module]
    while todo:
        name = todo.pop()
        if name in seen or name == "__main__":
            continue
        seen.add(name)
        spec = importlib.util.find_spec(name)
        if spec is None or spec.origin is None or not spec.origin.endswith(".py"):
            continue
        for node in ast.parse(Path(spec.origin).read_text("utf-8")).body:
            imported = [a.name for a in node.names] if isinstance(node, ast.Import) else []
            if isinstance(node, ast.ImportFrom) and node.module and not node.level:
                imported = [node.module]
            for one in imported:
                if one.startswith(HEAVY):
                    return f"{one} (in {name})"
                if one.partition(".")[0] == package != "vicinal":
                    todo.append(one)
    return None
