"""Make the animation raft.gif from a run of docker/raft: ``python docs/pictures/raft_election.py``.

It stops the leader's container, starts it again, and then photographs the page's steps around each change of
role. Requires Docker with the images of ``make images``, Chromium, and the extras `plot` and `test`.
"""

import contextlib
import io
import itertools
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from page import FLAGS
from PIL import Image
from playwright.sync_api import sync_playwright

if TYPE_CHECKING:
    from collections.abc import Iterator

    from playwright.sync_api import Page

HERE = Path(__file__).resolve().parent
PROJECT = "vicinal-raft-picture"
MAX_BYTES = 1_000_000
COLOURS = 80
STEPS_AFTER_CHANGE = 5  # about one message to each server
STEP_MS = 350
CHANGE_MS = 1400
TIMEOUT_MS = 180_000
RUNNING = "#watch .states tbody tr:not(.old)"
# A caption takes the place of the menus, and each message keeps to one line of the log.
ADD_CAPTION = """() => {
    const caption = Object.assign(document.createElement("b"), { id: "caption" });
    Object.assign(caption.style, { fontSize: "1.6em", color: "var(--focus)", flex: "3" });
    document.querySelector("#watch .clock").after(caption);
}"""
STYLE = """
#watch .stage label, #watch .follow, #watch .key-pointer { display: none }
#watch { grid-template-columns: minmax(0, 1fr) 48% }
#watch .clock { flex: 1 }
#watch .log .content { display: inline }
#watch .log p { overflow: hidden; text-overflow: ellipsis; white-space: nowrap }
"""


def main() -> None:
    """Run the demo, and save the animation."""
    with running_demo(), sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=FLAGS)
        page = browser.new_page(
            viewport={"width": 1240, "height": 680}, color_scheme="light", reduced_motion="reduce"
        )
        page.set_default_timeout(TIMEOUT_MS)
        page.goto(find_address())
        steps = replace_leader(page)
        compose("pause", "recorder")  # so that the page gets no further steps
        try:
            frames = list(photograph_changes(page, steps))
        finally:
            compose("unpause", "recorder")
    save_animation(frames, HERE / "raft.gif")


def compose(*words: str) -> None:
    """Run a command of Docker Compose in the current folder."""
    subprocess.run(["docker", "compose", "--project-name", PROJECT, *words], check=True)


def find_address() -> str:
    """Return the address that the page has printed."""
    log = subprocess.check_output(["docker", "compose", "--project-name", PROJECT, "logs", "page"], text=True)
    return next(word for word in log.split() if word.startswith("http://"))


@contextlib.contextmanager
def running_demo() -> Iterator[None]:
    """Run a copy of the demo, with its folder as the current one."""
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        demo = HERE.parents[1] / "docker/raft"
        shutil.copytree(demo, folder, ignore=shutil.ignore_patterns("runs"), dirs_exist_ok=True)
        try:
            compose("up", "--no-build", "--wait")
            yield
        finally:
            compose("down", "--volumes")


def replace_leader(page: Page) -> range:
    """Stop the leader, and start it again once another leads. Return the steps from before to after that."""
    leader = page.locator(RUNNING, has_text="leader").locator("th")
    name = leader.inner_text()
    first = wait_for_further_steps(page)
    wait_for_further_steps(page)
    compose("stop", f"agent-{name}")
    leader.filter(has_not_text=name).wait_for()
    wait_for_further_steps(page)
    subprocess.run(["docker", "start", f"{PROJECT}-agent-{name}-1"], check=True)
    page.locator(f"{RUNNING} th", has_text=name).wait_for()
    return range(first, wait_for_further_steps(page))


def wait_for_further_steps(page: Page) -> int:
    """Wait until the live page has shown some more steps, and return the number of the last."""
    last = int(page.input_value("#watch .slider")) + STEPS_AFTER_CHANGE
    page.wait_for_function("last => document.querySelector('#watch .slider').value >= last", arg=last)
    return last


def photograph_changes(page: Page, steps: range) -> Iterator[tuple[Image.Image, int]]:
    """Yield a picture and its milliseconds for each change of the servers' roles, and the steps after it."""
    slider = page.locator("#watch .slider")
    slider.fill(str(steps.start))
    changes = [steps.start]
    while changes[-1] < steps.stop:
        page.keyboard.press("PageDown")
        changes.append(int(slider.input_value()))
    page.add_style_tag(content=STYLE)
    page.evaluate(ADD_CAPTION)
    card = page.locator("#watch").bounding_box()
    roles: dict[str, str] = {}
    for change, next_change in itertools.pairwise(changes):
        slider.fill(str(change))
        before, roles = roles, read_roles(page)
        if caption := describe_change(before, roles):
            page.locator("#caption").evaluate("(box, text) => (box.textContent = text)", caption)
        for step in range(change, min(change + STEPS_AFTER_CHANGE, next_change)):
            slider.fill(str(step))
            slider.blur()
            picture = Image.open(io.BytesIO(page.screenshot(clip=card))).convert("RGB")
            yield picture, CHANGE_MS if step == change else STEP_MS


def read_roles(page: Page) -> dict[str, str]:
    """Return what the table says of each agent: its outage, or else its role."""
    roles = {}
    for row in page.locator("#watch .states tbody tr").all_inner_texts():
        name, *words = row.split()
        roles[name] = words[0] if words else ""
    return roles


def describe_change(before: dict[str, str], roles: dict[str, str]) -> str:
    """Return the caption for the server whose role has changed, or "" if there is nothing to say."""
    for name, role in roles.items():
        if role == before.get(name):
            continue
        if role == "leader":
            return f"{name} wins the election" if before else f"{name} leads"
        if role == "stopped":
            return f"The leader, {name}, is stopped"
        if role == "candidate":
            return f"{name} times out and asks for votes"
        if role == "follower" and before.get(name) in ("", "stopped"):
            return f"{name} returns as a follower"
    return ""


def save_animation(frames: list[tuple[Image.Image, int]], path: Path) -> None:
    """Save a GIF. Its frames share one palette, so that it need only store the pixels that change."""
    width, height = frames[0][0].size
    sheet = Image.new("RGB", (width, height * len(frames)))
    for number, (picture, _) in enumerate(frames):
        sheet.paste(picture, (0, height * number))
    sheet = sheet.quantize(COLOURS, Image.Quantize.FASTOCTREE)
    first, *others = (sheet.crop((0, top, width, top + height)) for top in range(0, sheet.height, height))
    first.save(path, save_all=True, append_images=others, duration=[ms for _, ms in frames], loop=0)
    size = path.stat().st_size
    if size > MAX_BYTES:
        sys.exit(f"{path}: {size:,} bytes; expected at most {MAX_BYTES:,}, so lower STEPS_AFTER_CHANGE")
    sys.stdout.write(f"{path}: {len(frames)} frames, {size / 1000:.0f} kB\n")


if __name__ == "__main__":
    main()
