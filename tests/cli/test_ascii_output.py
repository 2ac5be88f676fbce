"""Tests of the output on terminals without Unicode."""

from __future__ import annotations

import io
import sys

import pytest

from vicinal._cli.entry_point import main


@pytest.mark.extended(but=["star-9"])
@pytest.mark.parametrize(
    "scenario", ["star-9", "ring-12", "erdos-renyi-31", "summary-tree-1023", "directed-8"]
)
def test_every_drawing_of_a_scenario_is_shown(scenario: str, monkeypatch: pytest.MonkeyPatch) -> None:
    written = io.BytesIO()
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(written, encoding="ascii"))
    assert main(["show", scenario]) == 0
    text = written.getvalue().decode("ascii")
    assert "agents" in text
    assert "\\u2" in text  # what the encoding lacks is escaped
