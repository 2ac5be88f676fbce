"""Test where runs that are started from Python show their progress."""

import sys
from types import SimpleNamespace

import pytest

from vicinal._show.python_progress import show_finished_runs, show_run_progress


@pytest.fixture
def displayed(monkeypatch, place):
    """Imitate a script, an IPython shell or a notebook. Return the list of texts that IPython displays."""
    texts = []

    def display(data, **options):
        texts.append(data["text/plain"])
        return SimpleNamespace(update=display)

    shell = SimpleNamespace(kernel=object()) if place == "notebook" else object()
    ipython = None if place == "script" else SimpleNamespace(get_ipython=lambda: shell)
    monkeypatch.setitem(sys.modules, "IPython", ipython)
    monkeypatch.setitem(sys.modules, "IPython.display", SimpleNamespace(display=display))
    return texts


@pytest.mark.parametrize("progress", [None, False, True])
@pytest.mark.parametrize("place", ["script", "shell", "notebook"])
def test_progress_is_shown_on_request_and_by_default_in_notebooks(displayed, capsys, place, progress):
    watched = []
    with show_run_progress(
        "a", lambda agent, _: watched.append(agent), progress=progress, local=False
    ) as watch:
        watch("a", {"round": 77, "kind": "play"})
    with show_finished_runs(3, progress=progress) as advance:
        advance("slow")
    assert watched == ["a"]
    phases = [line.partition(":")[0] for line in capsys.readouterr().err.splitlines()]
    assert phases == (["starting", "running"] if progress and place != "notebook" else [])
    if place == "notebook" and progress is not False:
        assert "round: 77" in displayed[1]
        assert displayed[2:] == ["", "0 of 3 runs", "1 of 3 runs  slow", ""]
    else:
        assert displayed == []


@pytest.mark.parametrize("place", ["notebook"])
def test_an_unknown_number_of_runs_is_left_out(displayed):
    with show_finished_runs(None, progress=None):
        assert displayed == ["0 runs"]
