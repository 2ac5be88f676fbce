"""Select the values from a decision to show in figures, web pages and summaries."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal._standing.member.decision import Decision

PRICE, PAYMENT = "price", "payment"
# The maximum number of entries to show from a list in a decision's result, if the entries have no names.
_MAX_UNNAMED_ENTRIES = 8


def extract_outcome(decision: Decision, member_names: Mapping[str, str] | None = None) -> dict[str, float]:
    """Return a decision's allocation, price and payment as a dict from name to number. The dict is empty
    if the decision is not confirmed. This function serves networks that define no fallback shares (the
    amounts of a resource that members may use when a decision fails).

    If the result names only the leading entries of its allocation, the others are left out. The entries of
    a matching are members, which are called by their ``member_names``.
    """
    if decision.status != "confirmed":
        return {}
    result = decision.result or {}
    outcome: dict[str, float] = {}
    labels = list(map(str, result.get("allocation_names") or ()))
    is_matching = labels[-1:] == ["alone"]
    if is_matching and member_names:
        labels = [member_names.get(label, label) for label in labels]
    for key in ("allocation" if "allocation" in result else "value", PRICE):
        value = result.get(key)
        entries = value if isinstance(value, list) else [value]
        if labels and (key != PRICE or isinstance(value, list)):
            names = [f"{PRICE} of {label}" if key == PRICE else label for label in labels]
        else:
            names = [key] if len(entries) == 1 else [f"{key}.{k}" for k in range(_MAX_UNNAMED_ENTRIES)]
        outcome |= {
            name: float(x) for name, x in zip(names, entries, strict=False) if isinstance(x, int | float)
        }
    return outcome if decision.payment is None else outcome | {PAYMENT: decision.payment}
