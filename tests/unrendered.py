"""Spare a test matplotlib's layout and rendering, which take most of a figure's time."""

from pathlib import Path

from vicinal._show.figures import figure


def skip_rendering(monkeypatch):
    """Let runs and ``vicinal plot`` build their figures as usual, but save empty files."""
    monkeypatch.setattr(figure, "save_figure", lambda built, path, dpi: Path(path).touch())
