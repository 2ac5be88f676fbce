"""Take the screenshots page-light.png, page-dark.png and page-network.png in headless Chromium.

    python docs/pictures/page.py [NAME ...]

The first two show a run of 31 processes while a crashed agent is down. The third shows the links of a
backbone and the route of a flow. Names such as ``page-network`` select screenshots. Requires Chromium and
the extras `page` and `test`.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from playwright.sync_api import Page, sync_playwright

from vicinal.runner import run

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

HERE = Path(__file__).resolve().parent
SIZE = {"width": 1440, "height": 860}
FLAGS = ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync"]
FLAGS += ["--disable-background-networking", "--disable-component-update", "--hide-scrollbars"]
# Spread the crashes over time, so that at least one happens while the agents exchange best responses, however
# fast the machine is.
FAULTS = ", ".join(
    f'{{kind="crash", at={at}, agents=["{agent}"], down=0.6}}'
    for at, agent in ((1.2, "a05"), (2, "a12"), (3, "a03"), (5, "a22"), (8, "a12"), (12, "a14"), (17, "a08"))
)
SETTINGS = ("recovery.restart=true", "recovery.durable=snapshot")


def main(wanted: list[str]) -> None:
    """Run the scenarios, serve their pages and take the screenshots."""
    with tempfile.TemporaryDirectory() as folder:
        if not wanted or {"page-light", "page-dark"} & set(wanted):
            tree = Path(folder) / "tree"
            faults = f"faults.event=[{FAULTS}]"
            run("binary-tree-31", overrides=[*SETTINGS, faults], out=tree, plot=False)
            with served(tree) as url:
                for scheme in ("light", "dark"):
                    take(url, scheme, HERE / f"page-{scheme}.png", seek)
        if not wanted or "page-network" in wanted:
            run("network-abilene-18", lockstep=True, out=Path(folder) / "network", plot=False)
            with served(Path(folder) / "network") as url:
                take(url, "light", HERE / "page-network.png", lambda page: None, row=0)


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


def take(url: str, scheme: str, path: Path, prepare: Callable[[Page], None], row: int = 1) -> None:
    """Take a screenshot with the agent in the given table row selected."""
    with sync_playwright() as playwright, tempfile.TemporaryDirectory() as profile:
        context = playwright.chromium.launch_persistent_context(
            profile,
            executable_path=shutil.which("chromium"),
            headless=True,
            args=FLAGS,
            color_scheme="dark" if scheme == "dark" else "light",
            viewport={"width": SIZE["width"], "height": SIZE["height"]},
        )
        page = context.pages[0]
        page.goto(url)
        page.wait_for_selector("body[data-ready]")
        page.locator(".table tbody tr").nth(row).click()  # highlights the agent in the graph and the curves
        prepare(page)
        page.evaluate("scrollTo(0, 0)")
        page.wait_for_timeout(120)  # catch the message animation in mid-flight
        page.screenshot(path=path)
        context.close()
    sys.stdout.write(f"{path}: {path.stat().st_size / 1000:.0f} kB\n")


def seek(page: Page) -> None:
    """Move the time slider to the first crash during the best-response phase."""
    ended = page.locator("#events button", has_text="ended by signal")
    for k in range(ended.count()):
        ended.nth(k).click()
        page.wait_for_timeout(600)
        slider = page.locator("#slider")
        played = int(slider.input_value()) - int(slider.get_attribute("min") or 0)
        if played > 10 and "down" in page.inner_text("#legend"):
            ended.nth(k - 1).click()
            ended.nth(k).click()  # jumping here from another round starts the message animation
            return
    raise SystemExit("no crash hit the best-response phase; adjust the times in FAULTS to this machine")


if __name__ == "__main__":
    main(sys.argv[1:])
