"""Take the screenshots of the page in headless Chromium: ``python docs/pictures/page.py``.

page-network.png shows the links of a backbone and the route of a flow, and page-gossip.png an average that is
under way. page-failure.png shows a counterexample. Requires Chromium and the extras `page` and `test`.
"""

import contextlib
import os
import re
import runpy
import shutil
import signal
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import TYPE_CHECKING

from playwright.sync_api import sync_playwright

import vicinal

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from playwright.sync_api import Page

HERE = Path(__file__).resolve().parent
SIZE = {"width": 1440, "height": 860}
FLAGS = ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync"]
FLAGS += ["--disable-background-networking", "--disable-component-update", "--hide-scrollbars"]


def main() -> None:
    """Run the scenarios, serve their pages and take the screenshots."""
    for name, scenario, prepare in (
        ("network", "network-abilene-18", select_first_agent),
        ("gossip", "gossip-pairwise-6", show_early_estimates),
    ):
        with tempfile.TemporaryDirectory() as folder:
            vicinal.run(scenario, lockstep=name == "network", out=Path(folder) / name, plot=False)
            with served(Path(folder) / name) as url:
                take_screenshot(url, HERE / f"page-{name}.png", prepare)
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "failure.html"
        find_double_vote().save_page(file)
        take_screenshot(file.as_uri(), HERE / "page-failure.png", lambda page: None)


def find_double_vote() -> vicinal.Failure:
    """Return a counterexample to the election of the examples."""
    example = HERE.parent / "examples" / "agents" / "election.py"
    code = runpy.run_path(str(example))
    faults = tomllib.loads(example.with_suffix(".toml").read_text("utf-8"))["faults"]
    always = [code["one_leader_per_term"]]
    triangle = [(0, 1), (1, 2), (0, 2)]
    try:
        vicinal.search(
            triangle,
            code["election"],
            seeds=range(1000),
            duration=4,
            faults=faults,
            always=always,
        )
    except vicinal.Failure as failure:
        return failure
    raise SystemExit("the search has not found the election's bug")


def select_first_agent(page: Page) -> None:
    """Highlight the first agent in the graph and the curves."""
    page.locator(".table tbody tr").first.click()


def show_early_estimates(page: Page) -> None:
    """Colour the agents by their estimates, in a round in which those still differ."""
    page.select_option("#colour", "estimate")
    page.locator("#slider").fill("18")


@contextlib.contextmanager
def served(run_dir: Path) -> Iterator[str]:
    """Serve a run's web page and yield its URL."""
    command = [sys.executable, "-P", "-m", "vicinal._cli.entry_point", "page", str(run_dir), "--port", "0"]
    environment = {**os.environ, "PYTHONPATH": str(HERE.parents[1])}
    page = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment)
    assert page.stdout is not None
    try:
        found = re.match(r"page: (\S+)", page.stdout.readline())
        assert found, "the page is not served"
        yield found[1]
    finally:
        page.send_signal(signal.SIGTERM)
        page.wait()
        page.stdout.close()


def take_screenshot(url: str, path: Path, prepare: Callable[[Page], None]) -> None:
    """Take a screenshot after ``prepare`` has operated the page."""
    with sync_playwright() as playwright, tempfile.TemporaryDirectory() as profile:
        context = playwright.chromium.launch_persistent_context(
            profile,
            executable_path=shutil.which("chromium"),
            headless=True,
            args=FLAGS,
            color_scheme="light",
            viewport={"width": SIZE["width"], "height": SIZE["height"]},
        )
        page = context.pages[0]
        page.goto(url)
        page.wait_for_selector("body[data-ready]")
        prepare(page)
        page.evaluate("scrollTo(0, 0)")
        page.wait_for_timeout(600)  # the charts and the legend follow the graph
        page.screenshot(path=path)
        context.close()
    sys.stdout.write(f"{path}: {path.stat().st_size / 1000:.0f} kB\n")


if __name__ == "__main__":
    main()
