"""Test writing and reading a member's ledger file."""

import shutil
import sqlite3
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from tests.standing.member.street import CONFIG, Street
from vicinal._standing.member.decision import Decision
from vicinal._standing.member.ledger import Ledger, LedgerError
from vicinal._standing.member.roster import hash_name

ENTRY = Decision(7, 70.0, "confirmed", id="x", share=(0.1 + 0.2, 5e-324), tag="Müller")


@pytest.fixture
def path(tmp_path):
    return tmp_path / "a #1 ü%20.sqlite"


@pytest.fixture
def ledger(path):
    with Ledger.open(path, CONFIG, "a") as opened:
        yield opened


def test_member_continues_from_a_stored_ledger_of_format_1(tmp_path):
    (tmp_path / "a").mkdir()
    shutil.copy(Path(__file__).with_name("ledger-format-1.sqlite"), tmp_path / "a" / "ledger.sqlite")
    with Street(folder=tmp_path) as street:
        stored = [(d.number, d.status, d.limit, d.due) for d in street.sites["a"].ledger.decisions()]
        assert stored == [
            (98, "fallback", (0, 0), 0),
            (99, "confirmed", (3, 6), -9),
            (100, "unconfirmed", (3, 6), 0),
        ]
        street.run_until(1005)
        assert street.power()[0] == 3
        assert (street.entry("a", 101).tag, street.entry("a", 101).share) == ("stored", (8, 16))


@pytest.mark.extended("starts another program")
def test_readers_see_writes_from_another_thread(ledger, path):
    with Ledger.read(path) as reader, ThreadPoolExecutor(1) as writer:
        assert (reader.network, reader.member, reader.latest()) == ("street", "a", [])
        writer.submit(ledger.write, ENTRY).result()
        assert reader.latest() == ledger.latest() == [ENTRY]
        with pytest.raises(LedgerError, match="readonly"):
            reader.write(replace(ENTRY, number=8))
    code = (
        f"import sys; from {Ledger.__module__} import Ledger; print(Ledger.read(sys.argv[1]).get(7).status)"
    )
    assert subprocess.check_output([sys.executable, "-c", code, path], text=True) == "confirmed\n"


def test_decisions_record_who_took_part():
    with Street() as street:
        street.run_until(1005)
        assert street.entry("a", 101).roster == sum(map(hash_name, CONFIG.neighbours))


def test_metered_energy_adds_up_and_survives_a_late_outcome(ledger):
    ledger.write(replace(ENTRY, status="unconfirmed", roster=5))
    ledger.add_energy(7, 1.5)
    ledger.write(replace(ENTRY, roster=5))
    ledger.add_energy(9, 0.25)
    assert ledger.latest(5) == [replace(ENTRY, roster=5, energy=1.75)]


def test_ranges_span_several_batches():
    with Ledger.open(None, CONFIG, "a") as ledger:
        for number in range(600):
            ledger.write(replace(ENTRY, number=number))
        assert [entry.number for entry in ledger.decisions(3, 580)] == list(range(3, 581))


def test_confirmed_decision_cannot_be_replaced(ledger):
    ledger.write(ENTRY, {"version": 1})
    with pytest.raises(LedgerError, match="already confirmed"):
        ledger.write(replace(ENTRY, status="fallback"), {"version": 2})
    assert (ledger.get(7), ledger.load_state()) == (ENTRY, {"version": 1})


@pytest.mark.parametrize(
    ("changes", "member", "message"),
    [
        ({}, "b", "member 'a', not 'b'"),
        ({"name": "lane"}, "a", "network 'street', not 'lane'"),
        ({"resources": ("water", "power")}, "a", "resources"),
    ],
)
def test_ledger_belongs_to_one_member_of_one_network(ledger, path, changes, member, message):
    with pytest.raises(LedgerError, match=message):
        Ledger.open(path, replace(CONFIG, **changes), member)


@pytest.mark.parametrize(
    ("pragma", "message"),
    [("user_version = 3", "format 3.*upgrade"), ("application_id = 0", "not a vicinal")],
)
def test_unknown_format_is_refused_and_left_unchanged(ledger, path, pragma, message):
    ledger.close()
    with closing(sqlite3.connect(path)) as database:
        database.execute(f"PRAGMA {pragma}")
    before = path.read_bytes()
    for attempt in (lambda: Ledger.read(path), lambda: Ledger.open(path, CONFIG, "a")):
        with pytest.raises(LedgerError, match=message):
            attempt()
    assert path.read_bytes() == before


def test_missing_and_damaged_files_are_named(path):
    with pytest.raises(LedgerError, match="sqlite: the ledger cannot be opened"):
        Ledger.read(path)
    path.write_bytes(b"number,status\n" * 100)
    with pytest.raises(LedgerError, match="not a database"):
        Ledger.open(path, CONFIG, "a")


def test_write_to_a_full_disk_is_atomic_and_can_be_repeated(ledger):
    ledger._writer.execute("PRAGMA max_page_count = 4")
    with pytest.raises(LedgerError, match="disk is full"):
        ledger.write(ENTRY, {"padding": "x" * 20000})
    assert ledger.latest() == []
    ledger._writer.execute("PRAGMA max_page_count = 100")
    ledger.write(ENTRY, {"padding": "x" * 20000})
    assert ledger.latest() == [ENTRY]


def test_member_stops_voting_when_its_ledger_is_deleted(tmp_path):
    with Street(folder=tmp_path) as street:
        street.run_until(1005)
        shutil.rmtree(tmp_path / "a")
        street.run_until(1025)
        assert [street.entry("b", k).status for k in (102, 103)] == ["fallback", "confirmed"]
        assert "deleted or replaced" in street.sites["a"].member.problems["ledger"]
