"""Say where to find what a user has sought under a name that a result lacks."""

from collections.abc import Collection
from difflib import get_close_matches

from vicinal.interface.suggestions import did_you_mean

_TYPO_SIMILARITY = 0.8  # about one wrong letter in five
# What the results of other agents, a ``Snapshot`` or a sweep's columns call a thing -> its other names.
_SYNONYMS = {
    "tax taxes payment payments": ("payment", "taxes", "payments"),
    "values results": ("values", "allocation"),
    "utility": ("utilities",),
    "kept": ("passed",),
    "distance error": ("error", "allocation_error"),
    "delivered": ("messages",),
    "now": ("ended_at",),
}
# Where a thing is if the result has it under no name.
_HOMES = {
    "tax taxes payment payments": "only a mechanism with money has it",
    "values results": "to_frame() has each agent's outcome",
    "prices": "only some bundled mechanisms have it",
    "utility utilities payoff": "to_frame() has the columns utility and payoff for a mechanism",
    "states": 'only async agents have them; to_frame(of="record") has what was recorded',
    "distance error": "it needs expected= for your own function, or a bundled mechanism",
    "now digest history": "the result of vicinal.Simulation has it",
    "summary": "print(result.report()) shows the terminal's report",
}


def explain_attribute(name: str, known: Collection[str]) -> str:
    """Return the end of the error for an attribute that is not among the ``known`` ones of a result."""
    for names, synonyms in _SYNONYMS.items():
        present = [synonym for synonym in synonyms if synonym in known]
        if name in names.split() and present:
            return f" (did you mean {present[0]}?)"
    for names, home in _HOMES.items():
        if name in names.split():
            # These names are spelt rightly, so `limit_prices` is close to `prices`, but `notices` is not.
            longer = [own for own in known if f"_{name}" in f"_{own}"]
            return f"{did_you_mean(name, longer)}; {home}"
    hint = did_you_mean(name, known)
    if "values" in known:
        return f"{hint}; what the agents returned is in values"
    if name == "welfare" and "allocation" in known:
        return f"{hint}; a mechanism of your own gets it if it defines `optimum`"
    return hint


def explain_unsolved(name: str, numbers: Collection[str], status: str, reason: str | None) -> str:
    """Return the end of the error for a number that a run without a solution lacks. The name is probably
    right, so only a close one of the run's ``numbers`` is suggested.
    """
    closest = get_close_matches(name, numbers, cutoff=_TYPO_SIMILARITY)
    cause = f"; the run is {status}, so it lacks the numbers of a solution"
    return did_you_mean(name, closest) + cause + (f": {reason}" if reason else "")
