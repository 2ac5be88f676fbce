"""Tests that the page can be read on a projector and on paper, and that it works in Firefox too."""

import asyncio
import random
import shutil
import subprocess

import networkx as nx
import pytest

import vicinal
from tests.show.page.conftest import WAIT
from tests.show.page.drawings import (
    KEEP_DRAWINGS,
    LIST_PALE_TEXTS,
    READ_TIME_VIEW,
    list_illegible_texts,
    read_graph,
)
from tests.show.page.test_telling import run_recital

pytestmark = [pytest.mark.browser, pytest.mark.extended("runs agents, and drives a browser")]

NEXT_FRAME = "new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))"
FIREFOX = shutil.which("firefox-esr") or shutil.which("firefox")
# Marionette turns off updates and telemetry by itself, but only once Firefox has started.
FIREFOX_PREFERENCES = """
user_pref("marionette.port", 0);
user_pref("app.update.disabledForTesting", true);
user_pref("app.normandy.enabled", false);
user_pref("extensions.update.enabled", false);
user_pref("datareporting.policy.dataSubmissionEnabled", false);
user_pref("datareporting.healthreport.uploadEnabled", false);
user_pref("toolkit.telemetry.enabled", false);
user_pref("network.captive-portal-service.enabled", false);
user_pref("network.connectivity-service.enabled", false);
user_pref("network.dns.disabled", true);
"""


@pytest.fixture
def page(eyes):
    eyes.page.add_init_script(KEEP_DRAWINGS)
    eyes.page.set_viewport_size({"width": 1280, "height": 720})
    eyes.page.emulate_media(reduced_motion="reduce")
    yield eyes.page
    assert eyes.complaints == []


@pytest.fixture
def show(eyes, page, tmp_path):
    def open_page(source):
        source.save_page(tmp_path / "run.html")
        eyes.open((tmp_path / "run.html").as_uri())

    return open_page


async def gossip(node):
    node.state["x"] = node.random.uniform(0, 9)
    for _ in range(3):
        await asyncio.sleep(node.random.uniform(0.1, 0.3))
        node.send(node.random.choice(list(node.neighbours)), ("x", node.state["x"]))


def run_gossip(graph):
    """Return a run in which the agent of the last lane is cut off, and that of the first crashes."""
    first, *_, last = graph
    events = [
        {"kind": "partition", "at": 0.1, "groups": [[last]], "lasts": 0.5},
        {"kind": "crash", "at": 0.3, "agents": [first], "down": 0.2},
    ]
    return vicinal.run(graph, gossip, duration=1, virtual=True, trace=True, faults={"event": events})


@pytest.mark.parametrize(("agents", "name"), [(8, "Copenhagen plant {}"), (16, "agent {}"), (30, "{}")])
def test_a_random_graph_and_its_buttons_fit_a_projector(agents, name, show, page):
    rng = random.Random(agents)
    graph = nx.Graph((name.format(rng.randrange(i)), name.format(i)) for i in range(1, agents))
    show(run_gossip(graph))
    last = int(page.get_attribute(".slider", "max"))
    for view in ("graph", "time"):
        page.select_option(".view", view)
        page.evaluate(NEXT_FRAME)
        button = page.locator(".next").bounding_box()
        assert button["y"] + button["height"] <= 720
        for step in (*rng.sample(range(last), 3), last):
            page.fill(".slider", str(step))
            drawing = read_graph(page) if view == "graph" else page.evaluate(READ_TIME_VIEW)
            assert len(drawing["texts"]) >= agents
            assert list_illegible_texts(drawing) == []


def test_the_names_of_small_nodes_lie_on_no_other(show, page):
    show(run_recital([range(60)]))
    drawing = read_graph(page)
    assert len(drawing["texts"]) > 50
    assert list_illegible_texts(drawing) == []


def test_a_node_holds_only_its_value_and_an_axis_has_its_whole_label(show, page):
    def settle(config):
        for k in range(6):
            yield vicinal.Say(record={"reactive_power_of_the_inverter": -k / 7} if k < 4 else None)

    show(vicinal.run(nx.cycle_graph(3), settle, lockstep=True, out=False))
    assert [text["text"] for text in read_graph(page)["texts"]].count("-0.4286") == 3
    assert page.inner_text("#below .axis") == "Reactive power of the inverter (as recorded)"
    assert page.eval_on_selector("#below .axis", "(label) => label.scrollHeight <= label.clientHeight")


def test_texts_have_enough_contrast_in_both_themes(show, page):
    show(run_gossip(nx.cycle_graph(3)))
    page.click(".log .step:has-text('crash') > button")
    for theme in ("light", "dark"):
        page.select_option("#theme", theme)
        for state in ("kept", "unchecked", "broken"):
            page.eval_on_selector("#badge", "(badge, state) => (badge.className = `badge ${state}`)", state)
            assert page.evaluate(LIST_PALE_TEXTS) == []


def test_the_keys_step_in_a_menu_and_in_any_language(show, page):
    page.add_init_script("Object.defineProperty(Navigator.prototype, 'language', { get: () => 'C' })")
    show(run_recital([[1, 2, 3]] * 3, trace=True))
    page.focus(".view")
    for key in ("ArrowDown", "ArrowRight", "ArrowRight", "ArrowLeft"):
        page.keyboard.press(key)
    assert (page.input_value(".view"), page.inner_text(".clock")) == ("time", "round 1")
    assert page.evaluate("document.activeElement.className") == "view"


# JavaScript that measures the page after it has prepared for the printer.
MEASURE_PAPER = """addEventListener("beforeprint", () => queueMicrotask(() => {
  const canvases = [...document.querySelectorAll("canvas")].filter((canvas) => canvas.clientWidth);
  const log = document.querySelector(".log");
  window.paper = {
    theme: getComputedStyle(document.body).colorScheme,
    right: Math.max(...canvases.map((canvas) => canvas.getBoundingClientRect().right)),
    stretch: Math.max(...canvases.map((x) => Math.abs(x.width / x.clientWidth - x.height / x.clientHeight))),
    hiddenLog: log.scrollHeight - log.clientHeight,
    lastStep: [...log.children].findLast((step) => step.checkVisibility()).firstChild.textContent,
  };
}))"""


def test_on_paper_pictures_fit_the_log_is_shown_and_the_theme_is_light(show, page):
    show(run_recital([[k, 2, 3] for k in range(12)], trace=True))
    page.select_option("#theme", "dark")
    page.fill(".slider", "9")
    page.evaluate(MEASURE_PAPER)
    page.pdf(format="A4")
    paper = page.evaluate("paper")
    assert paper.pop("right") <= 718  # A4 within margins of 1 cm
    assert paper.pop("stretch") < 0.03
    assert paper == {"theme": "light", "hiddenLog": 0, "lastStep": "round 9"}
    assert page.evaluate("getComputedStyle(document.body).colorScheme") == "dark"


@pytest.fixture
def firefox(tmp_path):
    """Yield the driver of a headless Firefox, or skip the test if that is not installed."""
    if FIREFOX is None:
        pytest.skip("no Firefox on this machine (Debian: apt-get install firefox-esr)")
    marionette = pytest.importorskip("marionette_driver.marionette")
    (profile := tmp_path / "firefox").mkdir()
    (profile / "user.js").write_text(FIREFOX_PREFERENCES)
    command = [FIREFOX, "--headless", "--marionette", "--no-remote", "--profile", profile]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        try:
            port = next(line.split()[-1] for line in process.stdout if "Listening on port" in line)
            driver = marionette.Marionette(port=int(port), socket_timeout=WAIT)
            driver.start_session()
            driver.timeout.implicit = WAIT
            yield driver
            driver.delete_session()
        finally:
            process.terminate()


def test_firefox_draws_and_steps_the_page(firefox, tmp_path):
    keys = pytest.importorskip("marionette_driver.keys").Keys
    run_recital([[0.5, 2, 3], [4, 5, 6], [7, 8, 9]], trace=True).save_page(tmp_path / "run.html")
    firefox.navigate((tmp_path / "run.html").as_uri())

    def find(selector):
        return firefox.find_element("css selector", selector)

    find("body[data-ready] .uplot canvas")
    assert firefox.execute_script(
        "const canvas = document.querySelector('#graph canvas');"
        "return canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height).data.some(Boolean)"
    )
    find(".view").send_keys(keys.ARROW_DOWN, keys.ARROW_RIGHT, keys.ARROW_RIGHT, keys.ARROW_LEFT)
    assert (find(".view").get_property("value"), find(".clock").text) == ("time", "round 1")
    assert find(".states tbody").text.split() == ["0", "4", "1", "5", "2", "6"]
    assert find(".spacetime .band .value").text == "0.5"
