"""Render LaTeX formulas as SVG at build time, in the colour of the surrounding text.

Readers need neither scripts nor a network. The LaTeX source becomes the SVG's accessible label.
"""

import html
import re
from typing import Any

import ziamath

# Font size in points. SVG dimensions are converted to em, so the style sheet sets the final size.
SIZE = 20.0
TALLEST = 6
_TAG = re.compile(r"\s*\\tag\{([^}]*)\}\s*$")


def block(source: str, language: str, css_class: str, options: Any, md: Any, **_: Any) -> str:
    """Render a fenced block with one formula. A trailing ``\\tag{...}`` goes to the right margin."""
    tag = _TAG.search(source)
    number = f'<span class="math-tag">({html.escape(tag[1])})</span>' if tag else ""
    return f'<div class="{css_class}">{drawn(_TAG.sub("", source))}{number}</div>'


def drawn(latex: str) -> str:
    """Render a formula as an SVG element that scales with the text.

    Raises:
        ValueError: if the formula is invalid or too tall.
    """
    try:
        formula = ziamath.Latex(latex, size=SIZE, color="currentColor")
        drawing: str = formula.svg()
    except Exception as error:  # the parser raises many exception types for invalid formulas
        raise ValueError(f"formula {latex!r}: {type(error).__name__}: {error}; expected LaTeX") from error
    width, height = formula.getsize()
    if height > TALLEST * SIZE:
        # ziamath renders some brackets around sums as tall as the page.
        raise ValueError(f"formula {latex!r}: {height / SIZE:.0f} lines tall; expected at most {TALLEST}")
    size = f'style="width:{width / SIZE:.3f}em;height:{height / SIZE:.3f}em"'
    described = f'role="img" aria-label="{html.escape(latex.strip())}"'
    return re.sub(r'width="[\d.]+" height="[\d.]+"', lambda _: f"{size} {described}", drawing, count=1)
