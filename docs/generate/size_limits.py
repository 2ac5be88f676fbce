"""Generate the reference of size limits. size_limits.txt names the constants, and the code gives the values.

Each line of that file is a heading, or has the form ``PATH:CONSTANT  what it limits``.
"""

import importlib
import math
from pathlib import Path

_HEAD = """# Size limits

Generated from the constants in the code. The [scenario reference](scenario.md) gives the range of each key,
and [Limits](limits.md) describes the scope and the memory.
"""
LINES = Path(__file__).with_suffix(".txt").read_text("utf-8").splitlines()


def read_constant(path: str, name: str) -> float:
    """Return a constant of the module at this path of the checkout."""
    module = path.removeprefix("vicinal/").removesuffix(".py").replace("/", ".")
    return float(getattr(importlib.import_module(f"vicinal.{module}"), name))


def page() -> str:
    """Return the page as Markdown."""
    parts = [_HEAD]
    for line in filter(None, LINES):
        if line.startswith("#"):
            parts.append(f"\n{line}\n\n| limit | maximum | defined in |\n|---|---|---|")
            continue
        place, _, label = line.partition("  ")
        parts.append(f"| {label} | {_format_limit(read_constant(*place.split(':')))} | `{place}` |")
    return "\n".join(parts) + "\n"


def _format_limit(value: float) -> str:
    if value < 1e10:
        return f"{value:,.0f}"
    return f"2^{math.log2(value):.0f}" if math.frexp(value)[0] == 0.5 else f"{value:g}"
