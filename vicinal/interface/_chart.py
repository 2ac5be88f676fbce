"""The data for a chart of a run's outcome per time period, drawn in figures and on the web page."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class PeriodChart:
    """Stacked bars and stepped lines, each with one value per period.

    Attributes:
        key: its name in ``vicinal plot --what``. Several charts may share one.
        stacked: label -> values. Negative values are stacked downwards.
        lines: label -> values.
    """

    key: str
    title: str
    unit: str
    stacked: dict[str, list[float]]
    lines: dict[str, list[float]]
