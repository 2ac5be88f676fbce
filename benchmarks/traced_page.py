"""Measure the page of a trace that has reached its limit: ``python -m benchmarks.traced_page``.

The times are CPU times of Chromium's main thread. It needs Chromium and the extra `test`.
"""

import shutil
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from playwright.sync_api import sync_playwright

import vicinal

if TYPE_CHECKING:
    from playwright.sync_api import Page

STEPS = 20
AGENTS = """
import asyncio
from vicinal import Say

def in_rounds(config):
    for count in range(1200):
        yield Say(("count", count), record={"count": count})
    return 0

async def in_time(node):
    async def listen():
        async for _, (_, count) in node:
            node.state["heard"] = count

    listener = asyncio.create_task(listen())
    for count in range(2500):
        node.broadcast(("count", count))
        await asyncio.sleep(0.1)
"""
SCENARIOS = {
    "ring of 30, in rounds": """
        topology = { generator = "ring", agents = 30 }
        mechanism = { agent = "counters:in_rounds" }
    """,
    "5 async agents": """
        topology = { generator = "complete", agents = 5 }
        mechanism = { agent = "counters:in_time", duration = 250 }
    """,
}


def measure_page(page: Page, file: Path) -> str:
    """Open a saved page, step back from its end, and return the cells of its row."""
    session = page.context.new_cdp_session(page)
    session.send("Performance.enable", {"timeDomain": "threadTicks"})

    def read_seconds() -> float:
        page.evaluate("new Promise(requestAnimationFrame)")
        metrics = session.send("Performance.getMetrics")["metrics"]
        return float(next(metric["value"] for metric in metrics if metric["name"] == "TaskDuration"))

    page.goto(file.as_uri(), timeout=0)
    page.wait_for_selector("body[data-ready]")
    opening = read_seconds()
    page.keyboard.press("End")
    assert page.inner_text(".clock") == "after the trace", "the trace has not reached its limit"
    before = read_seconds()
    for _ in range(STEPS):
        page.keyboard.press("ArrowLeft")
        after = read_seconds()
    return f"{file.stat().st_size / 1e6:.1f} MB | {opening:.1f} s | {1000 * (after - before) / STEPS:.0f} ms"


def main() -> None:
    """Print the table."""
    print("| run | saved page | to open | a step |\n|---|---|---|---|")
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        (folder / "counters.py").write_text(AGENTS)
        for name, scenario in SCENARIOS.items():
            file = folder / "counters.toml"
            file.write_text(scenario)
            is_async = "async" in name
            result = vicinal.run(
                file, virtual=is_async, lockstep=not is_async, trace=True, plot=False, out=folder / name
            )
            result.save_page(folder / "run.html")
            with sync_playwright() as playwright:
                browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
                print(f"| {name} | {measure_page(browser.new_page(), folder / 'run.html')} |", flush=True)
                browser.close()


if __name__ == "__main__":
    main()
