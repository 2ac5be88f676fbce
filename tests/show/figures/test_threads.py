"""Threads draw at once, and leave the caller's settings as they were."""

import threading
import warnings
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import matplotlib
import pyarrow as pa
import pytest
from matplotlib.figure import Figure

import vicinal
from vicinal._show.figures import canvas

ROW = {"cell": 0, "size": 1, "seed": 0, "error": None, "kept": True, "y": 1.0}


def read_settings():
    return {key: matplotlib.rcParams[key] for key in matplotlib.rcParams if key != "backend"}


def run(**options):
    return vicinal.run([(0, 1), (1, 2)], "consensus", private={0: 1, 1: 2, 2: 6}, lockstep=True, **options)


@pytest.mark.extended("saves figures")
def test_figures_from_several_threads_equal_those_from_one(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    result, table = run(out="run", plot=False), pa.Table.from_pylist([ROW])

    def draw_own_figure(name):
        run(out=f"{name}-run", plot=True)
        (path,) = Path(f"{name}-run").glob("*.png")
        path.rename(name)

    def draw_on_axes(name):
        axes = result.plot("convergence", ax=Figure().subplots())
        Path(name).write_text(repr([(text.get_text(), text.get_fontfamily()) for text in axes.texts]))

    ways = [
        lambda name: result.plot("convergence", out=name, font="serif", font_size=14),
        lambda name: Path(name).write_bytes(result.plot("convergence")._repr_png_()),
        lambda name: vicinal.plot_sweep(table, "y", out=name, font="monospace"),
        draw_own_figure,
        draw_on_axes,
    ]
    for k, draw in enumerate(ways):
        draw(f"alone-{k}.png")
    before = read_settings()
    with ThreadPoolExecutor(len(ways)) as pool:
        for future in [pool.submit(draw, f"together-{k}.png") for k, draw in enumerate(ways)]:
            future.result()
    assert read_settings() == before
    for k in range(len(ways)):
        assert Path(f"together-{k}.png").read_bytes() == Path(f"alone-{k}.png").read_bytes(), k


def test_no_thread_enters_a_style_while_another_draws():
    before, filters = read_settings(), list(warnings.filters)
    with ThreadPoolExecutor(1) as pool, canvas.use_style({"font.size": 31}):
        assert not pool.submit(canvas._DRAWING_LOCK.acquire, blocking=False).result()
        assert matplotlib.rcParams["font.size"] == 31
    assert (read_settings(), warnings.filters) == (before, filters)


def test_a_setting_that_another_thread_changes_during_a_drawing_stays():
    with matplotlib.rc_context():
        with canvas.use_style(canvas.STYLE):
            thread = threading.Thread(target=matplotlib.rcParams.update, args=({"lines.linewidth": 7},))
            thread.start()
            thread.join()
        assert matplotlib.rcParams["lines.linewidth"] == 7
