"""Test in Chromium that the page shows the run's own numbers, and omits none in silence."""

import networkx as nx
import pytest

import vicinal
from tests.show.page.test_watch import KEEP_TEXTS
from vicinal._show.page.frames import MAX_SERIES

pytestmark = [pytest.mark.browser, pytest.mark.extended("runs agents, and drives a browser")]

AMOUNTS = {0: 20000001, 1: 30000003, 2: 33456789}


@pytest.fixture
def page(eyes):
    eyes.page.add_init_script(KEEP_TEXTS)
    yield eyes.page
    assert eyes.complaints == []


@pytest.fixture
def show(eyes, page, tmp_path):
    def open_page(result):
        result.save_page(tmp_path / "run.html")
        eyes.open((tmp_path / "run.html").as_uri())

    return open_page


def read_column(page, title):
    position = page.locator(".table th").all_text_contents().index(title) + 1
    return page.locator(f".table tbody td:nth-child({position})").all_inner_texts()


def return_without_record(config):
    yield vicinal.Say(1, record={"x": 1.5} if config.agent == 0 else None)
    return 10 + config.agent


def test_agents_that_have_recorded_nothing_have_their_return_values(page, show):
    show(vicinal.run(nx.path_graph(4), return_without_record, lockstep=True))
    assert read_column(page, "value") == ["10", "11", "12", "13"]


def add_up(config):
    heard = yield vicinal.Say(config.private, record={"own": config.private})
    return config.private + sum(heard.broadcasts.values())


@pytest.mark.parametrize(("trace", "own"), [(True, "20000001"), (False, "2e7")])
def test_a_large_whole_number_is_exact_or_visibly_rounded(trace, own, eyes, page, show):
    show(vicinal.run(nx.complete_graph(3), add_up, private=AMOUNTS, lockstep=True, trace=trace))
    page.keyboard.press("End")
    eyes.until("/834567/.test(document.querySelector('.table tbody').textContent)")
    assert read_column(page, "value") == ["83456793"] * 3
    assert read_column(page, "own")[0] == own


def record_much(config):
    loads = {f"load{k:02}": float(k) for k in range(config.rules["loads"])}
    yield vicinal.Say(1, record=loads | config.rules["more"])


def test_every_series_can_be_chosen_or_is_named_as_lacking(page, show):
    show(vicinal.run(nx.path_graph(2), record_much, rules={"loads": 14, "more": {}}, lockstep=True))
    assert page.locator("#tabs button").count() == 14
    assert page.locator(".omitted").all_text_contents() == [""] * 3
    rules = {"loads": MAX_SERIES - 2, "more": {"x": [1.0] * 50}}
    show(vicinal.run(nx.path_graph(2), record_much, rules=rules, lockstep=True))
    assert page.locator("#tabs button").count() == MAX_SERIES
    assert "lacks x.2 to x.49." in page.inner_text(".table .omitted")


def record_long_names(config):
    for round_ in range(3):
        yield vicinal.Say(1, record={f"load of the cable in street {k}": round_ for k in range(MAX_SERIES)})


def test_many_tabs_leave_the_chart_its_height(page, show):
    show(vicinal.run(nx.path_graph(2), record_long_names, lockstep=True, plot=False))
    card, chart = (page.locator(part).bounding_box() for part in (".curves", "#below"))
    assert chart["height"] >= 160
    assert chart["y"] + chart["height"] < card["y"] + card["height"]


def return_in_two_groups(config):
    for _ in range(1 if config.agent < 11 else 3):
        yield vicinal.Say(1)
    return config.agent


def test_the_log_has_the_returns_in_the_order_of_the_agents(page, show):
    show(
        vicinal.run(
            nx.cycle_graph(102).subgraph([*range(12), 100, 101]),
            return_in_two_groups,
            lockstep=True,
            trace=True,
        )
    )
    page.keyboard.press("End")
    assert page.locator(".log .return b").all_inner_texts() == list(map(str, [*range(12), 100, 101]))


def count(config):
    for k in range(30):
        yield vicinal.Say(k, record={"k": k})


def test_the_timeline_of_a_virtual_run_has_virtual_time(page, show):
    faults = {"latency": 0.01, "event": [{"kind": "crash", "agents": [1], "at": 0.05, "down": 0.1}]}
    show(vicinal.run(nx.path_graph(2), count, virtual=True, faults=faults))
    assert page.locator("#events b").first.inner_text() == "0.05 s"
    texts = page.evaluate("document.querySelector('#timeline canvas').texts")
    assert texts[-1].endswith("over virtual time")


def keep(config):
    for _ in range(2):
        yield vicinal.Say(1, record={"x": config.private})


@pytest.mark.parametrize("trace", [False, True])
@pytest.mark.parametrize(
    "texts",
    [
        {1714.25: "1714", 10000.0: "10000", -6.765e-13: "0", 0.5: "0.5"},
        {6.765e-13: "6.765e-13", 2e-12: "2e-12"},  # these are no noise, because all are small
        {1e18: "1e18", 3.0: "3", 0.002: "0.002"},  # nor are these, beside one that diverges
    ],
)
def test_nodes_and_tables_write_numbers_alike(texts, trace, page, show):
    inputs = dict(enumerate(texts))
    show(vicinal.run(nx.path_graph(inputs), keep, private=inputs, lockstep=True, trace=trace, plot=False))
    expected = list(texts.values())
    assert set(expected) <= set(page.evaluate("document.querySelector('#graph canvas').texts"))
    assert read_column(page, "x") == [text.replace("1714", "1714.25") for text in expected]  # it has room
    if trace:
        assert page.locator(".states td").all_inner_texts() == expected


def announce_port(config):
    for year in (2027, 2028):
        yield vicinal.Say(1, record={"port": config.private, "year": year})


@pytest.mark.parametrize("trace", [False, True])
def test_years_and_ports_have_no_commas(trace, page, show):
    ports = {0: 8080, 1: 51820}
    show(vicinal.run([(0, 1)], announce_port, private=ports, lockstep=True, trace=trace, plot=False))
    assert {"8080", "51820"} <= set(page.evaluate("document.querySelector('#graph canvas').texts"))
    assert read_column(page, "port") == ["8080", "51820"]
    if trace:
        assert page.locator(".states td").all_inner_texts() == ["8080", "2027", "51820", "2027"]
        assert "year = 2028 (was 2027)" in page.inner_text(".log")


@pytest.mark.parametrize("limit", [1247, 1247.125, 12345678])
def test_the_axis_of_a_plan_has_its_exact_limit(limit, page, show):
    car = {"device": "vehicle", "energy": 0.4 * limit, "power": limit}
    plan = {"kind": "convex", "periods": 2, "hours": 1, "tariff": [0.1, 0.2]}
    plan |= {"limits": {"grid": {"upper": limit}}, "agents": {"a": car, "b": car | {"energy": 0.8 * limit}}}
    show(vicinal.run([("a", "b")], "clearing", environment=plan, lockstep=True, plot=False))
    figure = page.locator(".periods figure").first
    label = figure.get_by_text(f"{limit:,}", exact=True)
    assert label.bounding_box()["x"] >= figure.bounding_box()["x"]
