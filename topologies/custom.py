"""Utilities and learning dynamics of the user's own: the class is imported, made and tried out before a
run."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal.interface import learning
from vicinal.interface.errors import Invalid, Problem, invalid, shown
from vicinal.node.protocol.imports import extend_path, resolve
from vicinal.node.utilities import Custom, UtilityError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.topologies.families import CustomFamily


def inside(curvature: float, eta: float) -> bool:
    """Whether the curvature and its inverse both lie strictly inside (1/eta, eta), rounding included."""
    return 1 / eta < curvature < eta and 1 / eta < 1 / curvature < eta


def rule(eta: float) -> str:
    """What is expected of a curvature, in words."""
    if eta == float("inf"):
        return "a positive curvature: utilities must be concave"
    return f"a curvature strictly between 1/eta = {1 / eta!r} and eta = {eta!r} (environment.eta)"


def utilities(
    section: CustomFamily, arguments: Mapping[str, Mapping[str, Any]], goods: int, eta: float, folder: Path
) -> dict[str, dict[str, Any]]:
    """Agent -> ``{"family": "custom", "class": ..., "goods": K, "parameters": {...}}``.

    Args:
        section: names the class.
        arguments: agent -> the class's arguments.
        goods: K.
        eta: curvatures must lie strictly inside (1/eta, eta).
        folder: the scenario's; modules are imported from there, too.
    Raises:
        Invalid: if the class cannot be imported or made, or fails when it is tried out at x = 0.
    """
    extend_path([str(folder.resolve())])
    try:
        resolve(section.class_)
    except ValueError as error:
        raise Invalid(_problem("utilities.class", str(error))) from None
    _check_origin("utilities.class", section.class_, folder)
    specs, problems = {}, []
    for agent, own in arguments.items():
        key = "utilities.parameters" if section.agents is None else f"utilities.agents.{agent}"
        try:
            utility = Custom.make(section.class_, own, goods)
            utility.probe()
        except (ValueError, UtilityError) as error:
            problems.append(_problem(key, f"agent {agent}: {error}"))
        except Exception as error:
            # Of the user's code: an agent would end with it, and whoever wrote it wants to know its kind.
            text = f"agent {agent}: {section.class_} raised {type(error).__name__}: {error}"
            problems.append(Problem(key, text, "a utility that can be evaluated everywhere"))
        else:
            lowest, highest = (
                float(bound) for bound in (utility.curvature[0].min(), utility.curvature[1].max())
            )
            if not (inside(lowest, eta) and inside(highest, eta)):
                text = f"agent {agent}: {section.class_} declares curvatures from {lowest!r} to {highest!r}"
                problems.append(Problem(key, text, rule(eta)))
        specs[agent] = {"family": "custom", "class": section.class_, "goods": goods, "parameters": dict(own)}
    if problems and section.agents is None:  # one section is to blame for all
        more = f" (and {len(problems) - 1} more agents likewise)" if len(problems) > 1 else ""
        problems = [Problem(problems[0].key, f"{problems[0].got}{more}", problems[0].expected)]
    if problems:
        raise Invalid(*problems)
    return specs


def find_in(folder: Path, key: str, name: str) -> None:
    """Import from a scenario's folder, too, what it names ``module:Class``.

    Raises:
        Invalid: if there is no such thing, or Python has another module of that name.
    """
    extend_path([str(folder.resolve())])
    try:
        resolve(name)
    except ValueError as error:
        raise Invalid(_problem(key, str(error))) from None
    _check_origin(key, name, folder)


def check_dynamics(name: str, folder: Path) -> None:
    """Whether ``module:Class`` is a learning dynamic that can be imported and made.

    Args:
        name: as in ``learning.dynamics``.
        folder: the scenario's; modules are imported from there, too.
    Raises:
        Invalid: if it is not.
    """
    extend_path([str(folder.resolve())])
    try:
        learning.build(name)
    except ValueError as error:
        raise Invalid(_problem("learning.dynamics", str(error))) from None
    _check_origin("learning.dynamics", name, folder)


def _check_origin(key: str, name: str, folder: Path) -> None:
    """Whether the module is the scenario's own, or the same to the letter, if it has one of that name.

    One of the same name from an installed package comes before it, one from another scenario's folder came;
    a run's directory has a copy.

    Raises:
        Invalid: naming both.
    """
    top = name.partition(":")[0].partition(".")[0]
    own = next((p for p in (folder / f"{top}.py", folder / top / "__init__.py") if p.is_file()), None)
    found = getattr(sys.modules.get(top), "__file__", None) or "built in"
    if own is not None and not (Path(found).is_file() and Path(found).read_bytes() == own.read_bytes()):
        raise invalid(
            key,
            f"got {shown(name)}, but Python imports {top} from {found}, not {own}",
            "a module name that is not already in use",
        )


def _problem(key: str, text: str) -> Problem:
    """An error's text, whose last part is what was expected."""
    got, _, expected = text.rpartition("; expected ")
    page = "utilities" if key.startswith("utilities") else "learning"
    return Problem(key, got or text, expected if got else f"a class as docs/{page}.md describes it")
