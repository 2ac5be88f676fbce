"""Generate the page on the attributes that each bundled mechanism gives to a result."""

import re
from typing import TYPE_CHECKING

from vicinal._results.judge.result_help import list_attribute_entries
from vicinal.interface import plugins
from vicinal.interface._lookup.payment_rules import select_payment_rule

if TYPE_CHECKING:
    from vicinal.interface.mechanism import Mechanism

PATH = "reference/results.md"
_INTRODUCTION = """\
Every run has the attributes of [`Result`][vicinal.Result], and those of its mechanism below. They are also
the keys of `result.json`. Some exist only where they apply, and `help(result)` shows those of one run."""


def list_sections() -> dict[str, tuple[str, Mechanism]]:
    """Return anchor -> heading and mechanism. Mechanisms with the same judge share a section."""
    groups: dict[tuple[str, ...], list[str]] = {}
    for name, _ in plugins._bundled_locations("mechanisms"):
        groups.setdefault(plugins.load_mechanism(name)._judges, []).append(name)
    sections = {
        names[0]: (", ".join(f"`{name}`" for name in names), plugins.load_mechanism(names[0]))
        for names in groups.values()
    }
    return {
        "protocol": ("Protocol functions and async agents", plugins.load_mechanism("protocol")),
        **sections,
        "vcg": ("With VCG payments", select_payment_rule(plugins.load_mechanism("summary"), "vcg")),
        "optimiser": ("APEX around an optimiser", plugins.load_mechanism("vicinal.mechanisms:Budgeting")),
    }


def page() -> str:
    """Return the page as Markdown."""
    blocks = ["# Attributes of a result", _INTRODUCTION]
    for anchor, (heading, mechanism) in list_sections().items():
        entries = list(list_attribute_entries(mechanism))
        if anchor == "vcg":  # list only what it adds to the market's attributes, or replaces
            of_market = list(list_attribute_entries(plugins.load_mechanism(mechanism.name)))
            entries = [entry for entry in entries if entry not in of_market]
        lines = [f"- `{'`, `'.join(entry.names)}`: {_to_markdown(entry.text)}" for entry in entries]
        blocks += [f"## {heading} {{#{anchor}}}", "\n".join(lines)]
    return "\n\n".join(blocks) + "\n"


def _to_markdown(text: str) -> str:
    """Keep formulas such as x* and [amount] from being read as emphasis or links."""
    parts = text.split("``")
    parts[::2] = [re.sub(r"[*\[\]]", r"\\\g<0>", part).replace("->", "→") for part in parts[::2]]
    return "`".join(parts)
