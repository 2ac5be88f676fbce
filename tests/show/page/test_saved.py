"""Tests that a saved page is self-contained, makes no network requests and has no private data."""

import json
import re
import shutil
from importlib import resources
from typing import TYPE_CHECKING

import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal._results.record.run_files import directory
from vicinal._show.page import scene
from vicinal._show.page.html_export import SCRIPT_MODULES, render_standalone_html
from vicinal._show.page.run_follower import RunFollower
from vicinal.mechanisms import Say

if TYPE_CHECKING:
    from pathlib import Path

    from tests.show.page.conftest import WatchedPage


@pytest.mark.extended("drives a browser")
@pytest.mark.browser
def test_saved_page_opens_from_disk_without_network_requests(
    recorded: Path, tmp_path: Path, eyes: WatchedPage
) -> None:
    file = tmp_path / "run.html"
    assert main(["page", str(recorded), "--save", str(file)]) == 0
    eyes.open(file.as_uri())
    page = eyes.page
    assert page.inner_text("#verdict h2") == "Passed"
    assert page.is_disabled("#private")

    # Select an agent with the keyboard and read its details.
    page.focus("#graph")
    page.keyboard.press("Shift+ArrowRight")
    page.keyboard.press("Enter")
    eyes.until("document.querySelector('#details h2').innerText === 'a00'")
    said = page.inner_text("#details .said")
    assert "can exchange messages with a01, a02, a03, a04, a05, a06 and 2 more" in said
    assert "run with --trace" in said
    page.click("#details button[aria-label='the edge between a00 and a03']")
    assert page.inner_text("#details h2") == "a00 – a03"
    assert "a00 and a03 can send to each other" in page.inner_text("#details .said")
    page.keyboard.press("Escape")
    assert page.is_hidden("#details")
    assert eyes.complaints == []
    assert eyes.asked == {file.as_uri()} | {url for url in eyes.asked if url.startswith("data:")}


def scale_repeatedly(config):
    for step in range(50):
        yield Say(1, record={"estimate": config.private**step})
    return 0


@pytest.mark.extended("drives a browser")
@pytest.mark.browser
@pytest.mark.parametrize("factor", [0.1, -0.1, 10.0])
def test_a_page_with_extreme_values_draws_its_curves(factor, tmp_path, eyes):
    problem = {"agent": scale_repeatedly, "private": {"a": factor, "b": factor}, "expected": 0}
    vicinal.run([("a", "b")], **problem, lockstep=True, plot=False, out=tmp_path / "run")
    assert main(["page", str(tmp_path / "run"), "--save", str(tmp_path / "run.html")]) == 0
    eyes.open((tmp_path / "run.html").as_uri())
    assert eyes.page.locator(".uplot").count() == 2
    assert eyes.complaints == []


def test_saved_page_holds_no_private_data_and_text_cannot_end_the_script(
    recorded: Path, tmp_path: Path
) -> None:
    shutil.copytree(recorded, tmp_path / "run")
    resolved = json.loads((tmp_path / "run" / "resolved.json").read_text())
    theta = resolved["utilities"]["agents"]["a00"]["theta"][0]
    follower = RunFollower(scene.read_scene(tmp_path / "run"))
    follower.open()
    follower.scene.facts["title"] = "</script><script>alert(1)</script>"
    text = render_standalone_html(follower)
    assert str(theta) not in text
    assert "<script>alert" not in text
    assert "default-src 'none'" in text
    assert not re.search(r'(?:src|href)="/', text.replace('id="home" href="/"', ""))


def test_page_modules_are_saved_in_dependency_order() -> None:
    static = resources.files("vicinal._show.page") / "static"
    for at, name in enumerate(SCRIPT_MODULES):
        needs = re.findall(
            r'(?m)^import .* from "\./([\w/-]+)\.js"', (static / f"{name}.js").read_text("utf-8")
        )
        assert set(needs) <= set(SCRIPT_MODULES[:at]), name
    assert set(
        re.findall(r'(?m)^import .* from "\./([\w/-]+)\.js"', (static / "app.js").read_text("utf-8"))
    ) <= set(SCRIPT_MODULES)


def test_a_run_that_goes_on_and_a_file_that_cannot_be_written_are_refused(
    recorded: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["page", str(recorded), "--save", str(tmp_path / "no" / "run.html")]) == 2
    assert "run.html: cannot be written" in capsys.readouterr().err
    shutil.copytree(recorded, tmp_path / "run")
    (tmp_path / "run" / "result.json").unlink()
    directory.mark_run_live(tmp_path / "run", client="builtin")
    assert main(["page", str(tmp_path / "run"), "--save", str(tmp_path / "run.html")]) == 2
    assert "the run is still in progress" in capsys.readouterr().err
    assert not (tmp_path / "run.html").exists()
