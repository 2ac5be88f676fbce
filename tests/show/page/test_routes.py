"""Test in Chromium that choosing a flow shows its way through the backbone."""

import math
import statistics

import networkx as nx
import pytest

import vicinal

pytestmark = [pytest.mark.browser, pytest.mark.extended("runs agents, and drives a browser")]


def test_choosing_a_flow_shows_its_whole_route(eyes, tmp_path):
    # Only the edge in the middle is a link, since no flow can fill the others.
    edges = [["Köln", "Kassel", 9], ["Kassel", "<b>東京</b>", 5], ["<b>東京</b>", "Berlin", 9]]
    flows = {"backup": {"from": "Köln", "to": "Berlin"}, "call": {"from": "Kassel", "to": "<b>東京</b>"}}
    result = vicinal.run(
        {"topology": {"links": "hub"}},
        "unicast",
        utilities={flow: {"family": "log", "w": 1} for flow in flows},
        environment={"backbone": {"edges": edges}, "flows": flows},
        lockstep=True,
        plot=False,
    )
    result.save_page(tmp_path / "run.html")
    eyes.open((tmp_path / "run.html").as_uri())
    page = eyes.page
    assert page.locator("#links tbody th").all_inner_texts() == ["<b>東京</b>--Kassel"]
    assert not page.get_attribute("#links .way", "d")

    page.click(".table tbody tr:nth-child(1)")
    eyes.until("document.querySelector('#links .way').getAttribute('d')")
    assert "Köln → Kassel → <b>東京</b> → Berlin" in page.inner_text("#details")
    places = {
        spot.locator("text").text_content(): spot.get_attribute("transform")[len("translate(") : -1]
        for spot in page.locator("#links .place").all()
    }
    assert page.get_attribute("#links .way", "d") == "M" + "L".join(map(places.get, result.routes["backup"]))
    assert eyes.complaints == []


def test_no_name_hides_a_price_on_the_narrow_map_beside_the_details(eyes, tmp_path):
    vicinal.run("network-abilene-18", lockstep=True, plot=False).save_page(tmp_path / "run.html")
    page = eyes.page
    page.set_viewport_size({"width": 1440, "height": 860})
    eyes.open((tmp_path / "run.html").as_uri())
    page.click(".table tbody tr:nth-child(1)")
    eyes.until("document.querySelector('#links .way').getAttribute('d')")
    # The map is laid out again in the frame after the details have narrowed it.
    page.evaluate("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")

    def measure(selector):
        return page.eval_on_selector_all(
            selector, "all => all.map((x) => x.getBoundingClientRect().toJSON())"
        )

    def overlap(a, b):
        return all(
            a[low] < b[high] and b[low] < a[high] for low, high in [("left", "right"), ("top", "bottom")]
        )

    names, prices = measure("#links .place text:not(:empty)"), measure("#links .link text")
    assert (len(names), len(prices)) == (11, 13)
    assert [(name, price) for name in names for price in prices if overlap(name, price)] == []


WEST = "Frankfurt am Main Rechenzentrum West"
FLOWS = {"Σοφία": (WEST, "B"), "call": (WEST, "B"), "video": ("B", WEST), "mail": ("B", WEST)}
# JavaScript that gives the places of each link's start, the tip and base of its arrow, and its price.
READ_LINKS = """all => all.map((link) => {
    const onScreen = (part, x, y) => new DOMPoint(x, y).matrixTransform(part.getScreenCTM());
    const [line, arrow, price] = [".load", ".arrow", "text"].map((part) => link.querySelector(part));
    const points = [[line, line.x1.baseVal.value, line.y1.baseVal.value], [arrow, 0, 0], [arrow, 7, 0]];
    const [start, base, tip] = points.map((point) => onScreen(...point)).map(({ x, y }) => [x, y]);
    const { x, y, width, height } = price.getBoundingClientRect();
    const isChosen = link.classList.contains("route");
    return { start, base, tip, isChosen, price: price.textContent, at: [x + width / 2, y + height / 2] };
})"""


def run_both_ways(utility=lambda x: 10 * math.log(1 + x), **options):
    backbone = nx.DiGraph([(WEST, "B", {"capacity": 10}), ("B", WEST, {"capacity": 4})])
    flows = {flow: {"from": source, "to": target} for flow, (source, target) in FLOWS.items()}
    return vicinal.run(
        {"topology": {"nodes": list(FLOWS), "edges": list(nx.complete_graph(FLOWS).edges)}},
        "unicast",
        utilities=dict.fromkeys(FLOWS, utility),
        environment={"backbone": {"edges": backbone}, "flows": flows},
        lockstep=True,
        plot=False,
        **options,
    )


def open_saved(eyes, result, file):
    result.save_page(file)
    eyes.open(file.as_uri())


@pytest.mark.parametrize("width", [390, 1280])
def test_each_direction_has_its_own_line_arrow_and_price(width, eyes, tmp_path):
    page = eyes.page
    page.set_viewport_size({"width": width, "height": 800})
    open_saved(eyes, run_both_ways(), tmp_path / "run.html")
    page.click(".table tbody td:text-is('Σοφία')")
    eyes.until("document.querySelector('#links .link.route')")
    page.evaluate("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
    assert f"{WEST} to B" in page.inner_text("#details")
    assert page.locator("#links tbody th").all_inner_texts() == [f"B → {WEST}", f"{WEST} → B"]
    back, forth = page.eval_on_selector_all("#links .link", READ_LINKS)
    # Two equal flows share each link, so the price is the slope 10 / (1 + x) at half its capacity.
    assert [(x["price"], x["isChosen"]) for x in (forth, back)] == [("1.667", True), ("3.333", False)]
    for link, other in ((forth, back), (back, forth)):
        assert math.dist(link["start"], link["tip"]) > math.dist(link["start"], link["base"])
        assert math.dist(link["at"], link["base"]) < math.dist(link["at"], other["base"])
    west = page.locator("#links .place circle").last.bounding_box()
    assert math.dist(forth["start"], (west["x"], west["y"])) < 20
    assert math.dist(forth["at"], back["at"]) > 30
    area = page.locator("#links svg").bounding_box()
    for name in page.locator("#links .place text").all():
        box = name.evaluate("(text) => text.getBoundingClientRect().toJSON()")
        assert area["x"] - 1 <= box["left"] < box["right"] <= area["x"] + area["width"] + 1
    assert eyes.complaints == []


def test_utilities_as_functions_give_the_same_tabs_and_charts_as_families(eyes, tmp_path):
    eyes.page.set_viewport_size({"width": 1280, "height": 800})
    pages = []
    for result in (run_both_ways(), run_both_ways({"family": "log", "w": 10})):
        open_saved(eyes, result, tmp_path / "run.html")
        eyes.page.click(".table tbody tr")
        pages.append([eyes.page.inner_text(part) for part in ("#tabs", "#above-keys", "#links tbody")])
        assert min(eyes.page.locator(chart).bounding_box()["height"] for chart in ("#above", "#below")) >= 160
    assert pages[0] == pages[1]
    assert "depth" not in pages[0][0]


def test_a_finished_mechanism_opens_at_its_end_and_plays_from_its_start(eyes, tmp_path):
    page = eyes.page
    open_saved(eyes, run_both_ways(trace=True), tmp_path / "run.html")
    assert page.inner_text(".clock") == "result"
    cells = page.locator("#links tbody td").all_inner_texts()
    assert cells == ["100 %", "3.333", "4", "100 %", "1.667", "10"]
    assert "running" not in page.inner_text(".table tbody")
    assert (
        page.evaluate("document.querySelector('.play').click(), document.querySelector('.clock').textContent")
        == "round 0"
    )
    assert eyes.complaints == []


def test_a_chosen_flow_has_the_same_route_and_links_with_and_without_a_trace(eyes, tmp_path):
    shown = []
    for trace in (False, True):
        result = run_both_ways(trace=trace)
        open_saved(eyes, result, tmp_path / "run.html")
        eyes.page.click(".table tbody td:text-is('video')")
        assert eyes.page.text_content("h3:text('Its route') + p") == " → ".join(result.routes["video"])
        shown.append(eyes.page.text_content("h3:text('Its links') + table"))
    assert shown[0] == shown[1]
    assert "3.333" in shown[1]
    assert "--trace" not in eyes.page.inner_text("#details")
    assert eyes.page.inner_text(".filter") == "only video ✕"


@pytest.mark.parametrize("source", ["graph", "file"])
def test_the_nodes_of_a_backbone_stand_at_their_pos(source, eyes, tmp_path):
    places = {"Köln": (7.0, 50.9), "Hamburg": (10.0, 53.6), "München": (11.6, 48.1), "Berlin": (13.4, 52.5)}
    backbone = nx.path_graph(places)  # without pos, it would be drawn on a line
    nx.set_node_attributes(backbone, places, "pos")
    nx.set_edge_attributes(backbone, 5, "capacity")
    if source == "file":
        nx.write_gml(backbone, tmp_path / "backbone.gml")
        backbone = tmp_path / "backbone.gml"
    flows = {flow: {"from": "Köln", "to": "Berlin"} for flow in "ab"}
    environment = {"backbone": backbone, "flows": flows}
    utilities = {flow: {"family": "log", "w": 1} for flow in flows}
    result = vicinal.run([("a", "b")], "unicast", utilities=utilities, environment=environment, lockstep=True)
    eyes.page.set_viewport_size({"width": 390, "height": 800})  # it is too narrow, but must not be turned
    open_saved(eyes, result, tmp_path / "run.html")
    drawn = {
        spot.locator("title").text_content(): spot.locator("circle").bounding_box()
        for spot in eyes.page.locator("#links .place").all()
    }
    for axis, k, sign in (("x", 0, 1), ("y", 1, -1)):
        given = [sign * point[k] for point in places.values()]
        assert statistics.correlation([drawn[node][axis] for node in places], given) == pytest.approx(1)
