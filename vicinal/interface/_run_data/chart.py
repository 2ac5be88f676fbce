"""The data for a chart of a run's outcome per time period, drawn in figures and on the web page."""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class PeriodChart:
    """The data for a chart of stacked bars and step lines. Each series has one value per time period.

    Attributes:
        key: its name in ``vicinal plot --what``. Several charts may share one.
        stacked: label -> values. Negative values are stacked downwards.
        lines: label -> values.
        subject: if not empty, the chart is about this one item and is drawn only on request.
        colours: stacked label -> position in the palette, so that a label keeps its colour across charts.
        times: the label of each period's start, if the periods have times.
        widths: the relative length of each period. By default they are equal.
    """

    key: str
    title: str
    unit: str
    stacked: dict[str, list[float]]
    lines: dict[str, list[float]]
    subject: str = ""
    colours: dict[str, int] = field(default_factory=dict)
    times: list[str] = field(default_factory=list)
    widths: list[float] = field(default_factory=list)

    @property
    def selector(self) -> str:
        """The value of ``vicinal plot --what`` that draws this chart."""
        return f"{self.key}:{self.subject}" if self.subject else self.key
