"""Test in Chromium that each label of the map of links can be read, and belongs to what it stands beside."""

import itertools
import random
import re

import networkx as nx
import pytest

import vicinal

pytestmark = [pytest.mark.browser, pytest.mark.extended("runs agents, and drives a browser")]

CITIES = ["札幌", "仙台", "東京", "横浜", "名古屋", "金沢", "京都", "大阪", "広島", "福岡"]
PAIRS = [*itertools.pairwise([0, 1, 2, 3, 4, 6, 7, 8, 9]), (1, 5), (5, 6), (2, 4), (4, 7), (0, 2)]
TOWNS = [
    "Aachen",
    "Bielefeld",
    "Castrop-Rauxel",
    "Dortmund",
    "Erkelenz",
    "Fröndenberg",
    "Gelsenkirchen",
    "Hamm",
]
BACKBONES = {
    "cities": nx.Graph((CITIES[a], CITIES[b]) for a, b in PAIRS).to_directed(),
    "wheel": nx.relabel_nodes(nx.wheel_graph(8), TOWNS.__getitem__),
    "complete": nx.complete_graph(TOWNS[:5]).to_directed(),
}
# JavaScript that gives the map's box, each name with its box, and each link with its line and its price.
READ_MAP = """(map) => {
    const area = map.getBoundingClientRect();
    const read = (text) => ({ text: text.textContent, ...text.getBoundingClientRect().toJSON() });
    const links = [...map.querySelectorAll(".link")].map((link) => {
        const at = (name) => Number(link.querySelector(".load").getAttribute(name));
        const line = [1, 2].map((k) => [area.left + at(`x${k}`), area.top + at(`y${k}`)]);
        return { line, ...read(link.querySelector("text")) };
    });
    return { area: area.toJSON(), names: [...map.querySelectorAll(".place text")].map(read), links };
}"""


@pytest.fixture(scope="module", params=BACKBONES)
def saved(request, tmp_path_factory):
    """The page of a run in which two flows share each link, and its backbone."""
    draw = random.Random(1).choice
    backbone = BACKBONES[request.param].copy()
    for _, _, attributes in backbone.edges(data=True):
        attributes["capacity"] = draw([1, 4, 10, 1247.25, 10000])
    flows = {f"{a}{b}{k}": {"from": a, "to": b} for a, b in backbone.edges for k in "ab"}
    folder = tmp_path_factory.mktemp("map")
    result = vicinal.run(
        {"topology": {"nodes": list(flows), "edges": list(itertools.pairwise(flows))}},
        "unicast",
        environment={"backbone": {"edges": backbone}, "flows": flows},
        utilities={flow: {"family": "log", "w": draw([500, 2000, 6000])} for flow in flows},
        lockstep=True,
        plot=False,
        out=folder / "run",
    )
    result.save_page(folder / "run.html")
    return (folder / "run.html").as_uri(), backbone


def overlap(a, b):
    return all(a[low] < b[high] and b[low] < a[high] for low, high in [("left", "right"), ("top", "bottom")])


def measure_distance(label, line):
    middle = complex(label["left"] + label["right"], label["top"] + label["bottom"]) / 2
    start, end = (complex(*point) for point in line)
    part = min(1, max(0, ((middle - start) / (end - start)).real))
    return abs(start + part * (end - start) - middle)


def read_map(page):
    """Return the map's links and names, after checking that no label covers another or leaves the map."""
    page.evaluate("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
    found = page.eval_on_selector("#links svg", READ_MAP)
    labels = [label for label in found["names"] + found["links"] if label["text"]]
    assert [(a["text"], b["text"]) for a, b in itertools.combinations(labels, 2) if overlap(a, b)] == []
    area = found["area"]
    assert all(area["left"] <= label["left"] and label["right"] <= area["right"] for label in labels)
    assert all(area["top"] <= label["top"] + 1 and label["bottom"] - 1 <= area["bottom"] for label in labels)
    return found["links"], found["names"]


@pytest.mark.parametrize("width", [390, 1280])
def test_each_price_is_readable_beside_its_link_or_shows_when_that_is_chosen(saved, width, eyes):
    (address, backbone), page = saved, eyes.page
    page.set_viewport_size({"width": width, "height": 800})
    eyes.open(address)
    links, names = read_map(page)
    prices = page.locator("#links tbody td:nth-child(3)").all_text_contents()
    assert len(prices) == len(backbone.edges)
    assert sorted(name["text"] for name in names) == sorted(backbone)
    left_out = [k for k, link in enumerate(links) if not link["text"]]
    assert len(left_out) < len(links)
    for link, price in zip(links, prices, strict=True):
        if link["text"]:
            assert link["text"] == price
            assert min(links, key=lambda other: measure_distance(link, other["line"])) is link
    counts = re.findall(r"no room for (\d+) of (\d+) prices", page.inner_text("#links .quiet"))
    assert counts == ([(str(len(left_out)), str(len(links)))] if left_out else [])

    for k in left_out:
        page.locator("#links tbody button").nth(k).click()
        assert read_map(page)[0][k]["text"] == prices[k]
    assert eyes.complaints == []


def test_a_phone_shows_whole_rows_of_links_with_their_exact_capacities(saved, eyes):
    (address, backbone), page = saved, eyes.page
    page.set_viewport_size({"width": 390, "height": 800})
    eyes.open(address)
    capacities = page.locator("#links tbody td:nth-child(4)").all_text_contents()
    assert sorted(capacities) == sorted(f"{capacity:,}" for *_, capacity in backbone.edges(data="capacity"))
    assert not any("e" in price for price in page.locator("#links tbody td").all_text_contents())
    heights = [row.bounding_box()["height"] for row in page.locator("#links tbody tr").all()]
    assert max(heights) < 2 * page.locator("#links thead").bounding_box()["height"]
    assert page.evaluate("document.documentElement.scrollWidth") == 390
