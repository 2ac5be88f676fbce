"""Test the web page that shows a member's ledger of decisions, while that ledger is being written."""

import json
import sqlite3
import time
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from tests.standing.service.test_ledger import CONFIG, DAY
from tests.standing.service.test_settle import CONFIG as GARAGE
from tests.standing.service.test_settle import delete_debts, write_ledgers
from vicinal import Decision
from vicinal._cli.entry_point import main
from vicinal._standing.files.network import load_network
from vicinal._standing.member.ledger import Ledger
from vicinal._standing.service.comparison import LedgerComparison, MemberBill
from vicinal._standing.service.comparison_text import describe_total
from vicinal._standing.service.ledger_view import LedgerView
from vicinal.errors import UserError

TRADE = {"share": (7.0,), "limit": (7.0,), "fallback": (5.0,), "price": (0.25,), "payment": 0.5, "members": 2}


def decide(number, status="confirmed", **changes):
    return replace(Decision(number, number * DAY, status, **TRADE), **changes)


@pytest.fixture
def ledger(tmp_path):
    (tmp_path / "a").mkdir()
    with Ledger.open(tmp_path / "a" / "ledger.sqlite", CONFIG, "a") as opened:
        opened.write(None, {"revision": 1})
        yield opened


def test_the_totals_follow_new_decisions_and_late_confirmations(ledger):
    view = LedgerView(ledger.path.parent)
    assert view.read(None, 3, None, "")["decisions"] == []
    for number in range(10):
        ledger.write(decide(number, "unconfirmed" if number in (1, 9) else "confirmed"))
    first = view.read(None, 3, None, "")
    assert first["totals"] == {"confirmed": 8, "unconfirmed": 2, "fallback": 0, "due": 4, "pending": 1}
    assert [each["number"] for each in first["decisions"]] == [7, 8, 9]
    assert view.read(None, 3, None, first["version"]) is None
    for decision in (decide(1), decide(9, "fallback"), decide(20)):
        ledger.write(decision)
    second = view.read(None, 3, None, first["version"])
    assert second["totals"] == {"confirmed": 10, "unconfirmed": 0, "fallback": 1, "due": 5, "pending": 0}
    assert [each["number"] for each in view.read("a", 2, 4, "")["decisions"]] == [3, 4]
    with pytest.raises(UserError, match="has no ledger of b"):
        view.read("b", 3, None, "")


def test_entries_from_a_clock_that_jumped_ahead_do_not_hide_the_current_ones(ledger):
    view, today = LedgerView(ledger.path.parent), int(time.time() // DAY)
    for number in range(today + 100, today + 110):
        ledger.write(decide(number, "fallback"))
    assert view.read(None, 1, None, "")["totals"]["fallback"] == 10
    ledger.write(decide(today))
    shown = view.read(None, 1, None, "")
    assert (shown["last"], shown["totals"]["confirmed"], shown["totals"]["fallback"]) == (today, 1, 10)


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_the_browser_reports_deleted_rows(tmp_path, served, eyes):
    write_ledgers(tmp_path)
    eyes.open(served(tmp_path))
    assert eyes.page.inner_text("#comparison h2") == "The 3 ledgers agree"
    delete_debts(tmp_path / "a")
    eyes.until("document.querySelector('#comparison h2').textContent.includes('conflicts: 2')")
    assert "a owes 3.5 (includes 4 from 2 rebuilt rows)" in eyes.page.inner_text("#comparison")
    assert eyes.complaints == []


def read_format(path):
    with closing(sqlite3.connect(path)) as database:
        return database.execute("PRAGMA user_version").fetchone()[0]


def test_a_ledger_without_names_gets_them_and_format_2_when_it_is_continued(tmp_path):
    write_ledgers(tmp_path)
    path = tmp_path / "a" / "ledger.sqlite"
    before = LedgerView(tmp_path).read("a", 9, None, "")
    assert (before["member"], read_format(path)) == ("a", 1)
    with Ledger.open(path, replace(GARAGE, names={"a": "А!", "c": "Ц!"}), "a") as ledger:
        ledger.write(None, {"revision": 1})
    delete_debts(tmp_path / "c")
    after = LedgerView(tmp_path).read("a", 9, None, "")
    assert (after["member"], after["folder_names"], read_format(path)) == ("А!", ["А!", "b", "Ц!"], 2)
    assert after["decisions"] == before["decisions"]
    assert after["comparison"]["bills"][0] == "А! owes 3.5"
    [conflict] = after["comparison"]["conflicts"]
    assert conflict == f"decision {after['oldest'] + 3}: А!, b confirmed it, but it is missing at Ц!"


def test_notes_and_partners_have_names_also_for_ids_that_are_numbers(ledger):
    ledger.remember_terms(replace(CONFIG, names={"1": "Дом 1", "2": "Дом 2"}))
    ledger.remember_terms(CONFIG)  # both have left
    reasons = ["out of time while waiting for 1, 2", "neighbour 2 reports that the vote failed", "took 2 s"]
    for number, reason in enumerate(reasons):
        ledger.write(decide(number, "fallback", reason=reason))
    for number, entries in [(3, ["1", "alone"]), (4, ["1", "2"])]:
        result = {"allocation": [1, 0], "allocation_names": entries}
        ledger.write(decide(number, limit=(), payment=None, result=result))
    shown = LedgerView(ledger.path.parent).read(None, 5, None, "")["decisions"]
    assert [each["reason"] for each in shown[:3]] == [
        "out of time while waiting for Дом 1, Дом 2",
        "neighbour Дом 2 reports that the vote failed",
        "took 2 s",
    ]
    assert [list(each["outcome"]) for each in shown[3:]] == [["Дом 1", "alone"], ["1", "2"]]


@pytest.mark.extended("creates certificates")
def test_the_operator_s_file_keeps_the_names_and_they_change_no_digest(tmp_path):
    draft, folder = tmp_path / "net.json", tmp_path / "operator"
    network = {"environment": {"capacities": [10.0]}, "mechanism": {"name": "summary"}}
    network |= {"decisions": {"interval": 60}, "broker": {"url": "mqtts://127.0.0.1:8883"}}
    draft.write_text(json.dumps(network | {"topology": {"edges": [["muller", "1"], ["1", "2"]]}}))
    digest = load_network(draft).config.full_digest()
    (tmp_path / "street.csv").write_text("source,target\nmüller,Дом 1\nДом 1,Дом 2\n", "utf-8")
    draft.write_text(json.dumps(network | {"topology": {"file": "street.csv"}}))
    assert load_network(draft).config.full_digest() == digest
    assert main(["network", "init", str(draft), "--out", str(folder)]) == 0
    assert main(["network", "remove", str(folder), "2"]) == 0
    assert load_network(folder / "network.toml").config.names == {"muller": "müller", "1": "Дом 1"}


def test_a_file_that_is_no_ledger_is_refused_before_the_port_is_opened(tmp_path, capsys):
    (tmp_path / "ledger.sqlite").write_text("not a database, but long enough to have a header" * 4)
    assert main(["page", str(tmp_path)]) == 2
    assert "the ledger cannot be opened" in capsys.readouterr().err


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_the_browser_shows_new_decisions_without_reloading(ledger, served, eyes):
    today = int(time.time() // DAY)
    ledger.write(decide(today - 3, tag="<b>car</b>"))
    eyes.open(served(ledger.path.parent))
    assert eyes.page.inner_text("#badge") == "not running"
    # Also write tomorrow's decision, in case midnight passes during the test.
    for number in (today - 1, today, today + 1):
        ledger.write(decide(number))
    eyes.until("document.querySelector('#numbers b').textContent === '2'")
    eyes.until("document.querySelector('#now h2').textContent.startsWith('Now')")
    assert (
        eyes.page.inner_text("#now h2")
        == f"Now: limit 7 kW, price {0.25 / 24:.6g} per kWh, confirmed by 2 members"
    )
    rows = [row.split("\t")[1:] for row in eyes.page.locator("#decisions tbody tr").all_inner_texts()]
    assert [row[:2] for row in rows] == [["3", "confirmed"], ["1", "offline"], ["1", "confirmed"]]
    assert rows[-1][-1] == "<b>car</b>"
    assert eyes.page.locator("#charts canvas").count() == 3
    assert eyes.complaints == []


def read_decisions(page):
    return [row.split("\t") for row in page.locator("#decisions tbody tr").all_inner_texts()]


@pytest.mark.extended("drives a browser")
@pytest.mark.browser
def test_a_reload_keeps_the_member(tmp_path, served, eyes):
    write_ledgers(tmp_path)
    eyes.open(served(tmp_path))
    eyes.page.select_option("#member", "b")
    eyes.page.wait_for_selector("#title:has-text('b in')")
    eyes.open(eyes.page.url)
    assert eyes.page.inner_text("#title").startswith("b in")
    assert eyes.page.url.endswith("/?member=b")


@pytest.mark.extended("drives a browser")
@pytest.mark.browser
def test_a_ledger_can_be_read_through_with_units_and_distinct_times(tmp_path, served, eyes):
    (tmp_path / "a").mkdir()
    config = replace(CONFIG, interval=900.0)
    last = int(datetime(2026, 10, 25, 12, tzinfo=UTC).timestamp()) // 900  # the clocks go back that night
    numbers = [last - age for age in range(332) if not 295 <= age < 305]  # offline across two pages
    with Ledger.open(tmp_path / "a" / "ledger.sqlite", config, "a") as ledger:
        for number in numbers:
            ledger.write(decide(number, start=number * 900.0, payment=-(1.0 + last - number)))
    page = eyes.page
    page.context.new_cdp_session(page).send("Emulation.setTimezoneOverride", {"timezoneId": "Europe/Berlin"})
    eyes.open(served(tmp_path / "a"))
    rows = read_decisions(page)
    page.click("#earlier")
    page.wait_for_selector("#earlier:disabled")
    rows += read_decisions(page)
    assert sum(int(row[1]) for row in rows) == 332
    assert [float(row[6]) for row in rows if row[6]] == [number - last - 1 for number in numbers]
    assert len({row[0] for row in rows}) == len(rows)
    assert [row[0][11:] for row in rows if row[0].startswith("2026-10-25 02:00")] == [
        "02:00:00 GMT+1",
        "02:00:00 GMT+2",
    ]
    header = page.locator("#decisions th").all_inner_texts()
    assert (rows[0][header.index("limit (kW)")], rows[0][header.index("price per kWh")]) == ("7", "1")
    assert "A negative payment is received" in page.inner_text("#units")


def test_bills_that_cancel_sum_to_zero_despite_rounding():
    def describe(*dues):
        bills = {str(k): MemberBill(due=due) for k, due in enumerate(dues)}
        return describe_total(LedgerComparison(bills=bills))

    assert describe(0.1, 0.2, -0.3) == "The bills sum to 0"
    assert describe(0.1, 0.2, -0.30001) == "The bills sum to -1e-05"
