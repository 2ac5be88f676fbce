"""Test the rendering of LaTeX formulas as SVG."""

import re
import sys

import pytest

from tests.docs.blocks import DOCS, blocks, pages

sys.path.insert(0, str(DOCS / "generate"))
import formulas

pytest.importorskip("ziamath", reason="in the extra docs")


@pytest.mark.extended("takes over a quarter of a second")
def test_every_documented_formula_renders():
    found = [block for page in pages() for block in blocks(page) if block.language == "math"]
    assert found
    for block in found:
        assert formulas.block(block.text, "math", "math", {}, None).count("<svg") == 1, block.where


def test_rendered_formula_scales_with_the_text_and_has_alt_text():
    drawing = formulas.block(r"x_i < y_i \tag{4.15, E1}", "math", "math", {}, None)
    assert re.search(r'style="width:[\d.]+em;height:[\d.]+em"', drawing)
    assert 'aria-label="x_i &lt; y_i"' in drawing
    assert '<span class="math-tag">(4.15, E1)</span>' in drawing
    assert "currentColor" in drawing


def test_invalid_formula_is_refused_with_its_text():
    with pytest.raises(ValueError, match="frac"):
        formulas.drawn(r"\frac{1}")
