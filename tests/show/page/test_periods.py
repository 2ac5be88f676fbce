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
    charts = eyes.page.locator(".periods svg")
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
    chart = eyes.page.locator(".periods svg").first
    outline = chart.locator("path").first.get_attribute("d")
    edges = np.array(re.findall(r"M([\d.]+),", outline)[:3], float)
    assert np.diff(edges) / (edges[2] - edges[0]) == pytest.approx([0.25, 0.75])
    label = chart.locator("text", has_text="20:00")
    assert float(label.get_attribute("x")) == pytest.approx(edges[2])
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
    assert "tolerance 5e+3" in eyes.page.inner_text("#above-keys")
