"""Test the page's charts of an outcome over periods of time."""

import re

import numpy as np
import pytest

import vicinal
from tests.mechanisms.convex import instances
from vicinal._cli.entry_point import main


@pytest.mark.extended("drives a browser")
@pytest.mark.browser
def test_the_page_shows_convergence_and_a_menu_of_all_limits(tmp_path, eyes):
    environment = instances.fleet(2) | {"limits": {f"<b>{k}": {"upper": 9 + k} for k in range(7)}}
    result = vicinal.run(instances.scenario(environment), lockstep=True, plot=False, out=tmp_path / "run")
    assert main(["page", str(result.run_dir), "--save", str(tmp_path / "run.html")]) == 0
    eyes.open((tmp_path / "run.html").as_uri())
    charts = eyes.page.locator(".periods [role=img]")
    assert eyes.page.is_visible("#above canvas")
    assert charts.count() == 7
    eyes.page.select_option(".periods select", "<b>6")
    assert [chart.get_attribute("aria-label") for chart in charts.all()] == [
        "Use under <b>6",
        "Price of <b>6",
    ]
    assert eyes.complaints == []


def show(eyes, folder, *source, **options):
    vicinal.run(*source, lockstep=True, plot=False, out=folder / "run", **options)
    assert main(["page", str(folder / "run"), "--save", str(folder / "run.html")]) == 0
    eyes.open((folder / "run.html").as_uri())


@pytest.mark.extended("drives a browser")
@pytest.mark.browser
def test_a_period_is_as_wide_as_it_is_long(tmp_path, eyes):
    changes = {"environment.hours": [0.5, 1.5, 2], "environment.start": "18:00"}
    show(eyes, tmp_path, "convex-street-3", overrides=changes)
    chart = eyes.page.locator(".periods [role=img]").first
    outline = chart.locator("path").first.get_attribute("d")
    edges = np.array(re.findall(r"M([\d.]+),", outline)[:3], float)
    assert np.diff(edges) / (edges[2] - edges[0]) == pytest.approx([0.25, 0.75])
    label = chart.locator("text", has_text="20:00")
    assert float(label.get_attribute("x").removesuffix("%")) == pytest.approx(edges[2])
    assert eyes.complaints == []


@pytest.mark.extended("drives a browser")
@pytest.mark.browser
def test_agents_that_prove_infeasibility_have_converged(tmp_path, eyes):
    show(eyes, tmp_path, "convex-street-3", overrides={"environment.limits.transformer.upper": 5})
    text = eyes.page.inner_text("body")
    assert "The problem is infeasible" in text
    assert "done 3" in text
    assert "stopped, not converged" not in text


@pytest.mark.extended("drives a browser")
@pytest.mark.browser
def test_a_relative_tolerance_is_shown_in_the_unit_of_the_values(tmp_path, eyes):
    show(
        eyes,
        tmp_path,
        "gossip-pairwise-6",
        overrides={"environment.values": {f"a0{k}": 1e9 * k for k in range(6)}},
    )
    assert "tolerance 5,000" in eyes.page.inner_text("#above-keys")


# JavaScript that scrolls a box in small steps. It gives the texts that were ever whole, those that were
# ever cut, and those of the first column that were whole at the last step to the right.
SCROLL_TABLE = """async (box) => {
    const [whole, cut, first] = [new Set(), new Set(), new Set()];
    for (let left = 0; left < box.scrollWidth; left += 17) {
        box.scrollTo(left, left % 50);
        await new Promise((go) => requestAnimationFrame(() => requestAnimationFrame(go)));
        const area = box.getBoundingClientRect();
        const corner = box.querySelector("th").getBoundingClientRect();
        const hint = box.querySelector(".more")?.offsetHeight ?? 0;
        const [top, bottom] = [corner.bottom, area.top + box.clientHeight - hint];
        first.clear();
        for (const cell of box.querySelectorAll("td:not(.clipped)")) {
            const range = new Range();
            range.selectNodeContents(cell);
            const text = range.getBoundingClientRect();
            const start = cell.cellIndex ? corner.right : area.left;
            if (text.right <= start || text.left >= area.right) continue;
            if (text.bottom <= top || text.top >= bottom) continue;
            const fitsAcross = text.left >= start && text.right <= area.right;
            const isWhole = fitsAcross && text.top >= top - 1 && text.bottom <= bottom + 1;
            (isWhole ? whole : cut).add(cell.textContent);
            if (isWhole && cell.cellIndex === 0) first.add(cell.textContent);
        }
    }
    return [whole, cut, first].map((texts) => [...texts]);
}"""


@pytest.mark.extended("drives a browser")
@pytest.mark.browser
def test_a_phone_cuts_no_number_of_a_plan_and_keeps_the_time_in_view(tmp_path, eyes):
    names = ["Wohnung im Erdgeschoss des Hinterhauses links", "b"]
    plan = {"kind": "convex", "periods": 24, "hours": 1, "start": "2027-01-05 18:00"}
    plan["tariff"] = [0.1477 + 0.01 * k for k in range(24)]
    plan["limits"] = {"cable": {"upper": 3}}
    plan["agents"] = {name: {"device": "vehicle", "energy": 8.123, "power": 7} for name in names}
    eyes.page.set_viewport_size({"width": 390, "height": 800})
    show(eyes, tmp_path, [tuple(names)], "clearing", environment=plan)
    for selector in (".outcome", ".by-period"):
        box = eyes.page.locator(selector)
        whole, cut, first = box.evaluate(SCROLL_TABLE)
        assert cut == []
        row = 3 if selector == ".by-period" else 1  # the first rows of periods scroll out of sight
        assert set(box.locator("tbody tr").nth(row).locator("td").all_text_contents()) <= set(whole)
    assert first
    assert all(re.fullmatch(r"2027-01-0\d \d\d:00", text) for text in first)
    heights = [text.bounding_box()["height"] for text in eyes.page.locator(".periods text").all()]
    assert min(heights) >= 11
    assert eyes.page.evaluate("document.documentElement.scrollWidth") == 390
