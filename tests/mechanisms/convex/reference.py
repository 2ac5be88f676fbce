"""Solve ``convex`` environments centrally with cvxpy, as an independent check. The device models follow the
documentation and do not use the matrices of the code under test.
"""

import cvxpy as cp
import numpy as np


def model_device(device, periods, hours):
    """Return a device's cvxpy model: its power use, its hourly costs summed over periods, and its
    constraints.
    """
    if isinstance(device, list):
        uses, costs, rules = zip(*(model_device(one, periods, hours) for one in device), strict=True)
        return sum(uses), sum(costs), [rule for some in rules for rule in some]
    own = {key: np.array(value) if isinstance(value, list) else value for key, value in device.items()}
    use, efficiency, cost = cp.Variable(periods), own.get("efficiency", 1.0), 0.0
    match own["device"]:
        case "load":
            rules = [use == own["power"]]
        case "vehicle":
            present = np.array(
                [own.get("arrive", 0) <= t < own.get("depart", periods) for t in range(periods)]
            )
            rules = [
                use >= 0,
                use <= own["power"] * present,
                efficiency * hours * cp.sum(use) == own["energy"],
            ]
            if own.get("min_power"):
                on = cp.Variable(periods, boolean=True)
                rules += [use >= own["min_power"] * on, use <= own["power"] * on]
        case "battery":
            flows = cp.Variable((2, periods), nonneg=True)
            stored = own["start"] + hours * cp.cumsum(efficiency * flows[0] - flows[1] / efficiency)
            rules = [
                use == flows[0] - flows[1],
                flows <= own["power"],
                stored >= 0,
                stored <= own["capacity"],
            ]
            rules.append(stored[-1] >= own.get("end", own["start"]))
            cost = own.get("wear", 0.0) * cp.sum(flows)
        case "heat-pump":
            room, kept = cp.Variable(periods + 1), np.exp(-hours / own["resistance"] / own["capacitance"])
            steady = own["outside"] + own["resistance"] * own["cop"] * use
            rules = [use >= 0, use <= own["power"], room[1:] >= own["low"], room[1:] <= own["high"]]
            rules += [room[0] == own["start"], room[1:] == kept * room[:-1] + (1 - kept) * steady]
            rules += [room[-1] >= own["end"]] if "end" in own else []
            if own.get("discomfort"):
                cost = own["discomfort"] * cp.sum_squares(room[1:] - (own["low"] + own["high"]) / 2)
        case "generator":
            rules = [-use >= own.get("low", 0.0), -use <= own["high"]]
            cost = cp.sum(cp.multiply(own.get("linear", 0.0), -use))
            if "ramp" in own:
                rules.append(cp.abs(cp.diff(use)) <= own["ramp"] * hours)
    if own.get("quadratic"):
        cost += own["quadratic"] * cp.sum_squares(use)
    return use, cost, rules


def solve_centrally(environment, *, overload=False):
    """Return the least total cost, or infinity if the problem is infeasible. With ``overload``, return the
    least total excess over the shared limits instead.
    """
    periods, hours = environment.get("periods", 1), environment.get("hours", 1.0)
    tariff = np.full(periods, environment.get("tariff", 0.0))
    models = {i: model_device(own, periods, hours) for i, own in environment["agents"].items()}
    rules, excesses = [rule for model in models.values() for rule in model[2]], []
    for limit in environment["limits"].values():
        weights = limit.get("coefficients") or dict.fromkeys(limit.get("agents", models), 1.0)
        load = np.array([*weights.values()]) @ cp.vstack([models[i][0] for i in weights])
        for side in sorted(limit.keys() & {"upper", "lower", "equal"}):
            beyond = (load - np.array(limit[side])) * (-1 if side == "lower" else 1)
            excesses.append(cp.abs(beyond) if side == "equal" else cp.pos(beyond))
            if not overload:
                rules.append(beyond == 0 if side == "equal" else beyond <= 0)
    terms = excesses if overload else [cost + tariff @ use for use, cost, _ in models.values()]
    if "export_price" in environment and not overload:
        terms += [(tariff - environment["export_price"]) @ cp.neg(use) for use, _, _ in models.values()]
    problem = cp.Problem(cp.Minimize(hours * cp.sum(cp.hstack(terms))), rules)
    if problem.is_mixed_integer():
        return problem.solve(solver="SCIPY", scipy_options={"mip_rel_gap": 1e-3, "time_limit": 5})
    return problem.solve(solver="CLARABEL", tol_gap_abs=1e-10, tol_gap_rel=1e-10, tol_feas=1e-10)
