"""Test in Chromium that choosing a flow shows its way through the backbone."""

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
        spot.text_content(): spot.get_attribute("transform").removeprefix("translate(").removesuffix(")")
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

    names, prices = measure("#links .place text"), measure("#links .link text")
    assert (len(names), len(prices)) == (11, 13)
    assert [(name, price) for name in names for price in prices if overlap(name, price)] == []
