"""Convert a scenario's table of quadratic utilities to fair-sharing types: one number per agent."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from vicinal.interface._declarations.utility_parameters import infer_utility_family
from vicinal.interface.environment import Environment
from vicinal.interface.errors import invalid

if TYPE_CHECKING:
    from vicinal.topologies._tables.named_values import NamedValues

_EXPECTED_UTILITIES = (
    "quadratic utilities of one form for all agents: theta = 0, or sigma = -2 theta, or theta = -0.25 "
    "without a capacity"
)


def derive_types_from_utilities(section: dict[str, Any], table: NamedValues) -> Mapping[str, object]:
    """Derive each agent's type (its valuation parameter) from a table of utilities. Add the name of the
    valuation function and the list of possible types to the environment ``section``.

    A table with a single column contains the types themselves.
    """
    if len(table.columns) == 1 and ("valuation" in section or table.columns != ["w"]):
        return Environment().match_names(section, table)
    forms = ["linear", "corn", *([] if "capacity" in section else ["grid"])]
    if "valuation" in section:
        forms = [form for form in forms if form == section["valuation"]]
    for agent, row in table.rows.items():
        forms = [form for form in forms if _matches_valuation(row, form)]
        if not forms:
            stated = f', matching valuation = "{section["valuation"]}"' if "valuation" in section else ""
            raise invalid(
                "utilities", f"{table.places[agent]}: got {dict(row)}", _EXPECTED_UTILITIES + stated
            )
    form = section["valuation"] = forms[0]
    types = {i: float(-row["theta"] if form == "corn" else row["sigma"]) for i, row in table.rows.items()}
    if "types" not in section:
        section["types"] = sorted(set(types.values()))
        prior = "" if section.keys() & {"prior", "weather"} else ", and are equally likely"
        table.notes.append(f"the public types are the {len(section['types'])} found in the table{prior}")
    return types


def _matches_valuation(row: Mapping[str, object], form: str) -> bool:
    if infer_utility_family(row) != "quadratic" or row.keys() - {"family"} != {"theta", "sigma"}:
        return False
    theta, sigma = row["theta"], row["sigma"]
    if not (isinstance(theta, int | float) and isinstance(sigma, int | float)):
        return False
    return theta == {"linear": 0.0, "corn": -sigma / 2, "grid": -0.25}[form]
