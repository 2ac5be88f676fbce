"""Compile cvxpy models into matrices, so that agents need not import cvxpy."""

import importlib
import sys
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.convex._scenario.validation import NOT_CONVEX_HINT, ScenarioTable
from vicinal.node._user_code.imports import import_object

if TYPE_CHECKING:
    from pathlib import Path


def program(use: Any, cost: Any = 0.0, constraints: Iterable[Any] = ()) -> dict[str, Any]:
    """Compile a cvxpy model into a device of the ``convex`` environment.

    It needs ``pip install cvxpy``, and so Python 3.14. The agents do not import cvxpy.

    Args:
        use: an affine expression with the agent's use in each period.
        cost: a convex scalar expression: the cost over the whole horizon, without the tariff.
        constraints: the agent's private constraints.
    Returns:
        JSON data for one agent of ``utilities`` or ``environment.agents``.
    Raises:
        ValueError: if the model is not convex, or needs semidefinite or power cones.

    Examples:
        A load that needs 3 units within two periods, and prefers to spread them:

        >>> import cvxpy as cp
        >>> import vicinal
        >>> use = cp.Variable(2, nonneg=True)
        >>> device = vicinal.program(use, cost=cp.sum_squares(use), constraints=[cp.sum(use) == 3])
    """
    cvxpy = importlib.import_module("cvxpy")
    if not isinstance(use, cvxpy.Expression) or use.ndim > 1 or not use.is_affine():
        raise ValueError(
            f"the use is {use!r}; it must be an affine cvxpy expression with one entry per period"
        )
    # Add an auxiliary variable that is constrained to equal ``use``, so that the agent's resource use can be
    # found in the compiled matrices. The model's own variables cannot serve this purpose, because cvxpy
    # replaces variables that have attributes such as nonneg.
    alias = cvxpy.Variable(use.size)
    problem = cvxpy.Problem(cvxpy.Minimize(cost), [*constraints, alias == use])
    if problem.is_mixed_integer():
        raise ValueError(f"the model must have no integer variables; {NOT_CONVEX_HINT}")
    if not problem.is_dcp():
        raise ValueError(f"the model must follow cvxpy's DCP rules; {NOT_CONVEX_HINT}")
    data, _, inverse = problem.get_problem_data(cvxpy.CLARABEL)
    cones = data["dims"]
    rows = data["A"].toarray().tolist()
    right = data["b"].tolist()
    if cones.zero + cones.nonneg + sum(cones.soc) + 3 * cones.exp != len(right):
        kind = "semidefinite" if cones.psd else "power"
        raise ValueError(
            f"the model needs a {kind} cone; only second-order and exponential cones are supported"
        )
    device = {
        "device": "program",
        "q": data["c"].tolist(),
        "U": np.eye(use.size, len(data["c"]), data["param_prob"].var_id_to_col[alias.id]).tolist(),
        "P": data["P"].toarray().tolist() if "P" in data else None,
        "r": float(inverse[-1]["offset"]),
        "A": rows[: cones.zero],
        "b": right[: cones.zero],
        "G": rows[cones.zero :],
        "h": right[cones.zero :],
        "second_order": [int(size) for size in cones.soc],
        "exponential": int(cones.exp),
    }
    return {name: value for name, value in device.items() if value}


def compile_model(table: ScenarioTable, folder: Path) -> dict[str, Any]:
    """Call the user's function that a ``model`` device names, and compile the cvxpy model that it returns.
    The function's module is looked up in ``folder`` first.
    """
    table.check_keys(("function", "parameters"), ("function",))
    import_path = str(folder.resolve())
    sys.path.insert(0, import_path)
    try:
        function = import_object(table.values["function"])
        hours = float(table.hours[0])  # with a model, all periods are equally long
        use, cost, constraints = function(table.periods, hours, **table.values.get("parameters", {}))
        return program(use, cost, constraints)
    except Exception as error:  # the user's code may raise anything
        expected = "a function of (periods, hours, **parameters) that returns (use, cost, constraints)"
        raise table.error("function", f"{expected} ({type(error).__name__}: {error})") from error
    finally:
        sys.path.remove(import_path)
