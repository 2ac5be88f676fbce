"""Test the page's charts of an outcome over periods of time."""

import pytest

import vicinal
from tests.mechanisms.convex import instances
from vicinal.runner.commands.cli import main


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
