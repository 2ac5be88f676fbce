"""Test what the cells of a notebook show once they have finished, in a real kernel."""

import re
from pathlib import Path

import pytest

pytestmark = [pytest.mark.extended("starts a kernel"), pytest.mark.processes]

SETUP = """
import os, pathlib, signal, sys, threading
import vicinal

async def agent(node):
    if node.id == "server":
        owners = node.store if node.rules.get("fixed") else {}
        async for message in node:
            node.reply(message, owners.setdefault("door", message.sender))
    else:
        node.state["holds"] = await node.call("server", "lock") == node.id

def one_holder(net):
    return sum(state.get("holds", False) for state in net.states.values()) <= 1

def search(**options):
    return vicinal.explore(star, agent, duration=1, always=[one_holder], **options)

def interrupt(net):
    os.kill(os.getpid(), signal.SIGINT)
    return True

star = {"server": ["a", "b"]}
program = pathlib.Path(sys.executable).with_name("vicinal")
result = vicinal.run("star-9", lockstep=True)
"""
SWEEP = 'vicinal.sweep("star-9", {"topology.agents": [3, 4]}, lockstep=True)'
CATCH = "try:\n    search()\nexcept vicinal.Failure as error:\n    found = error"


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("notebook")


@pytest.fixture(scope="module")
def run_cell(folder):
    """Return a function that adds a cell to a running notebook, and returns its outputs."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("JUPYTER_PLATFORM_DIRS", "1")
        patch.setenv("IPYTHONDIR", str(folder))
        import nbclient
        import nbformat

        notebook = nbformat.v4.new_notebook()
        client = nbclient.NotebookClient(notebook, allow_errors=True, timeout=120)

        def run(code):
            notebook.cells.append(nbformat.v4.new_code_cell(code))
            return client.execute_cell(notebook.cells[-1], len(notebook.cells) - 1).outputs

        client.reset_execution_trackers()
        with client.setup_kernel(cwd=str(folder)):
            assert not list_errors(run(SETUP))
            yield run


def list_data(outputs, kind):
    return [output.data[kind] for output in outputs if kind in output.get("data", {})]


def list_errors(outputs):
    """Return the tracebacks without their colours."""
    texts = ("\n".join(output.traceback) for output in outputs if output.output_type == "error")
    return [re.sub(r"\x1b\[[0-9;]*m", "", text) for text in texts]


def follow_advice(run_cell, text, folder):
    """Run the advice of a failure as it is printed."""
    page = Path(folder, "run.html")
    page.unlink(missing_ok=True)
    assert not list_errors(run_cell(re.search("To watch it: (.*)", text)[1]))
    assert "one_holder" in page.read_text("utf-8")
    (again,) = list_errors(run_cell(re.search("To reproduce: (.*)", text)[1]))
    assert "Failure: one_holder at" in again


def test_a_search_shows_what_print_shows_and_leaves_no_progress(run_cell):
    outputs = run_cell('tried = search(rules={"fixed": True}, steps=2000)\ntried')
    progress, summary = list_data(outputs, "text/plain")
    assert (len(outputs), progress) == (2, "")
    assert summary.startswith("No failure")
    assert run_cell("print(tried)")[0].text == f"{summary}\n"


def test_a_raised_failure_is_drawn_once_and_its_advice_works(run_cell, folder):
    outputs = run_cell("search()")
    (diagram,) = list_data(outputs, "text/vnd.mermaid")
    (traceback,) = list_errors(outputs)
    assert diagram.startswith("sequenceDiagram")
    assert "sequenceDiagram" not in traceback
    assert "search()" in traceback
    follow_advice(run_cell, traceback, folder)
    assert list_data(run_cell("raise failure"), "text/vnd.mermaid") == [diagram]


def test_a_caught_failure_is_drawn_when_it_is_shown_and_its_advice_works(run_cell, folder):
    assert not any(any(output.data.values()) for output in run_cell(CATCH))
    (text,) = list_data(run_cell("found"), "text/markdown")
    assert text.count("sequenceDiagram") == text.count("```mermaid\nsequenceDiagram") == 1
    follow_advice(run_cell, text, folder)


@pytest.mark.parametrize(
    ("code", "count"),
    [
        ('for what in ("convergence", "prices"):\n    result.plot(what)', 2),
        ('result.plot("prices")', 1),
        ('figure = result.plot("prices")\ndisplay(figure)\nprint("shown")', 1),
        ('figure = result.plot("prices", out="prices.png")', 0),
        ('result.plot("prices").savefig("prices.pdf")', 0),
        (f'figure = vicinal.plot_sweep({SWEEP}, x="agents")', 1),
    ],
    ids=["loop", "last-line", "displayed", "out", "savefig", "sweep"],
)
def test_a_figure_appears_once_unless_it_was_saved(run_cell, code, count):
    outputs = run_cell(code)
    assert not list_errors(outputs)
    assert len(list_data(outputs, "image/png")) == count
    assert run_cell("pass") == []


SAVING_LOOP = """
import gc, io, weakref
saved = []
for _ in range(2):
    figure = result.plot("prices")
    figure.savefig(io.BytesIO(), dpi=20)
    saved.append(weakref.ref(figure))
del figure
gc.collect()
print([figure() for figure in saved])
"""


def test_a_cell_frees_the_figures_that_it_has_saved(run_cell):
    assert "".join(output.text for output in run_cell(SAVING_LOOP)) == "[None, None]\n"


def test_the_page_says_what_to_do_without_scripts(run_cell, folder):
    (html,) = list_data(run_cell('_ = vicinal.run("star-9", lockstep=True, page=True, out="p")'), "text/html")
    assert "trusted notebook" in html.partition("</iframe>")[2]
    assert "<noscript>" in Path(folder, "p", "page.html").read_text("utf-8")


@pytest.mark.parametrize("command", ["run star-9 --lockstep", "sweep star-9 --lockstep --jobs 1"])
def test_a_command_prints_as_into_a_log(run_cell, command):
    text = "".join(output.text for output in run_cell(f"!{{program}} {command}"))
    assert "star-9: " in text
    assert "\x1b[2K" not in text  # which erases a line before it is drawn again


def test_an_interrupted_search_shows_only_the_users_frames(run_cell):
    (traceback,) = list_errors(run_cell("vicinal.explore(star, agent, duration=1, always=[interrupt])"))
    assert "KeyboardInterrupt" in traceback
    assert "vicinal.explore(" in traceback
    assert "_explore" not in traceback


def test_a_results_text_is_no_formula(run_cell):
    (html,) = list_data(run_cell("result"), "text/html")
    assert html.startswith('<div class="tex2jax_ignore mathjax_ignore">')
    assert '<td style="text-align: left">' in html
