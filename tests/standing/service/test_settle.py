"""Test statements, ``vicinal settle``, and the same comparison in ``vicinal ledger``."""

import json
import random
import shutil
import sqlite3
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from vicinal import Decision
from vicinal._cli.entry_point import main
from vicinal._standing.member.config import NetworkConfig
from vicinal._standing.member.ledger import Ledger
from vicinal._standing.member.roster import hash_name
from vicinal._standing.service.comparison import LedgerComparison

HOUR = 3600
NEIGHBOURS = {"a": ("b", "c"), "b": ("a", "c"), "c": ("a", "b")}
CONFIG = NetworkConfig(
    "garage", {}, NEIGHBOURS, dict.fromkeys("abc", (5,)), (15,), HOUR, 1, resources=("kW",)
)
FIRST = int(datetime(2027, 1, 31, 19, tzinfo=UTC).timestamp()) // HOUR
# The payments in the last five hours of January. Member c is offline in the third.
PAYMENTS = [
    {"a": -0.25, "b": 0.5, "c": -0.25},
    {"a": 3.0, "b": -1.0, "c": -2.0},
    {"a": 1.0, "b": -1.0},
    {"a": -0.25, "b": 0.0, "c": 0.25},
    {"a": 0.0, "b": 0.5, "c": -0.5},
]
DUE = {"a": 3.5, "b": -1.0, "c": -2.5}
# What an agent records for the running interval when it starts with a new disk.
NEW_LEDGER = (
    "update decisions set entry = json_set(entry, '$.status', 'fallback', '$.id', null, '$.limit[0]', 0)"
)


def decide(number, payments, member, **changes):
    figures = {"limit": (5.0,), "price": (1.0,), "verdict": {"payments": sum(payments.values())}}
    private = {"tag": "secret", "result": {"secret": 1}}
    who = {"id": f"{number}.a", "members": len(payments), "roster": sum(map(hash_name, payments))}
    made = Decision(number, number * HOUR, "confirmed", payment=payments[member], **figures, **private, **who)
    return replace(made, **changes)


def write_ledgers(root, rows=PAYMENTS, **changes):
    for member in "abc":
        (root / member).mkdir()
        with Ledger.open(root / member / "ledger.sqlite", CONFIG, member) as ledger:
            for number, payments in enumerate(rows, FIRST):
                if member in payments:
                    ledger.write(decide(number, payments, member, **changes), {"input": "secret"})


def edit(folder, command):
    with closing(sqlite3.connect(folder / "ledger.sqlite")) as database, database:
        database.execute(f"{command} where json_extract(entry, '$.payment') > 0")


def delete_debts(folder):
    edit(folder, "delete from decisions")


@pytest.fixture
def run(capsys):
    def run(*words):
        code = main(list(map(str, words)))
        return code, *capsys.readouterr()

    return run


@pytest.fixture
def export(run):
    def export(folder, month="2027-01", zone="UTC"):
        code, text, _ = run("ledger", folder, "--statement", month, "--timezone", zone)
        assert code == 0
        (path := folder.with_name(f"{folder.name} {month}.json")).write_text(text)
        return path

    return export


@pytest.fixture
def settle(run, export, tmp_path):
    """Return a function that settles some folders, and checks that ``vicinal ledger`` finds the same."""

    def settle(names="abc", *, like_ledger=True):
        folders = [tmp_path / name for name in names]
        code, text, _ = run("settle", *map(export, folders), "--json")
        found = json.loads(text)
        if like_ledger:
            ledger_code, text, _ = run("ledger", *folders, "--json")
            assert ledger_code == code
            assert json.loads(text)["comparison"].items() <= found.items()
        return code, {member: bill["due"] for member, bill in found["bills"].items()}, found

    return settle


def test_honest_statements_settle_and_hold_nothing_private(tmp_path, settle, run):
    write_ledgers(tmp_path)
    with Ledger.open(tmp_path / "a/ledger.sqlite", CONFIG, "a") as ledger:
        ledger.add_energy(FIRST, 4.5)
    assert settle()[:2] == (0, DUE)
    assert "secret" not in (tmp_path / "a 2027-01.json").read_text()
    lines = run("settle", *tmp_path.glob("*.json"))[1].splitlines()
    assert lines[:4] == [
        "a owes 3.5 (4.5 kWh metered)",
        "b receives 1",
        "c receives 2.5",
        "The bills sum to 0",
    ]


@pytest.mark.extended(
    but=[
        "delete from decisions-denied0-roster",
        "delete from decisions-denied0-version 0.2",
        "update decisions set entry = json_set(entry, '$.status', 'fallback')-denied1-roster",
    ]
)
@pytest.mark.parametrize("roster", [{}, {"roster": None}], ids=["roster", "version 0.2"])
@pytest.mark.parametrize(
    ("command", "denied"),
    [
        ("delete from decisions", []),
        ("update decisions set entry = json_set(entry, '$.status', 'fallback')", ["a"]),
        ("update decisions set entry = json_set(entry, '$.status', 'fallback', '$.id', null)", ["a"]),
        (NEW_LEDGER, []),
    ],
)
def test_hidden_debts_are_attributed_and_rebuilt(tmp_path, settle, command, denied, roster):
    write_ledgers(tmp_path, [PAYMENTS[0], PAYMENTS[1], PAYMENTS[3]], **roster)
    edit(tmp_path / "a", command)
    code, due, found = settle()
    assert (code, due) == (1, {"a": 2.5, "b": -0.5, "c": -2})
    assert [(rows["members"], rows["denied_by"], rows["payment"]) for rows in found["rebuilt"]] == [
        (["a"], denied, 3)
    ]


def test_only_a_roster_tells_a_deleted_row_from_an_offline_member(tmp_path, settle):
    write_ledgers(tmp_path)
    delete_debts(tmp_path / "a")
    assert settle()[:2] == (1, DUE)
    for member in "abc":
        shutil.rmtree(tmp_path / member)
    write_ledgers(tmp_path, roster=None)
    delete_debts(tmp_path / "a")
    code, due, found = settle()
    assert (code, due["a"], found["joint"]) == (1, 2.5, [{"members": [], "due": 1}])


def test_one_confirmation_makes_a_decision_due(tmp_path, settle):
    write_ledgers(tmp_path)
    edit(tmp_path / "a", "update decisions set entry = json_set(entry, '$.status', 'unconfirmed')")
    code, due, found = settle()
    assert (code, due, found["bills"]["a"]["confirmed_by_others"]) == (0, DUE, 4)


def test_members_without_statements_are_named(tmp_path, settle, run):
    write_ledgers(tmp_path)
    assert settle("ab", like_ledger=False)[:2] == (1, DUE)
    assert run("ledger", tmp_path / "a", tmp_path / "b")[0] == 0
    code, due, found = settle("a", like_ledger=False)
    assert (code, due, found["joint"]) == (1, {"a": 3.5, "b": -1}, [{"members": ["b", "c"], "due": -2.5}])


@pytest.mark.extended("takes over a quarter of a second")
def test_the_records_of_one_member_merge(tmp_path, settle):
    write_ledgers(tmp_path)
    shutil.copytree(tmp_path / "a", tmp_path / "a-backup")
    assert settle(["a", "a-backup", "b", "c"])[:2] == (0, DUE)
    delete_debts(tmp_path / "a")
    assert settle(["a", "a-backup", "b", "c"])[:2] == (0, DUE)
    shutil.copytree(tmp_path / "b", tmp_path / "b-edited")
    edit(tmp_path / "b-edited", "update decisions set entry = json_set(entry, '$.payment', 0.1)")
    code, _, found = settle(["a-backup", "b", "b-edited", "c"])
    assert code == 1
    assert "the records of b contradict each other" in found["conflicts"][0]


@pytest.mark.extended("takes over a quarter of a second")
def test_payments_must_sum_to_the_imbalance(tmp_path, settle):
    write_ledgers(tmp_path, [{"a": 3.0, "b": -1.0, "c": 0.0}])
    assert "the payments sum to 2 instead of 0" in settle()[2]["conflicts"][0]
    for member in "abc":
        shutil.rmtree(tmp_path / member)
    write_ledgers(tmp_path, [{"a": 3.0, "b": -1.0, "c": 0.0}], verdict={"payments": 2.0, "imbalance": 2.0})
    assert settle()[0] == 0
    delete_debts(tmp_path / "a")
    code, due, found = settle()
    assert (code, due["a"], found["total"], found["imbalance"]) == (1, 3, 2, 2)


def test_a_month_ends_at_midnight_in_its_time_zone(tmp_path, export, run):
    write_ledgers(tmp_path)
    berlin = [export(tmp_path / "a", month, "Europe/Berlin") for month in ("2027-01", "2027-02", "2027-03")]
    january, february, march = (json.loads(path.read_text()) for path in berlin)
    assert (len(january["decisions"]), len(february["decisions"])) == (4, 1)
    assert (march["since"], march["until"]) == ("2027-03-01T00:00:00+01:00", "2027-04-01T00:00:00+02:00")
    code, _, error = run("settle", berlin[0], export(tmp_path / "b"))
    assert code == 2
    assert "same --timezone" in error


@pytest.mark.extended(only=['"payment": 3.0-"payment": "3,0"-decisions.1.payment: got \'3,0\''])
@pytest.mark.parametrize(
    ("old", "new", "cause"),
    [
        ('"format": 1', '"format": 2', "upgrade vicinal"),
        ('"payment": 3.0', '"payment": NaN', "decisions.1.payment: got nan"),
        ('"payment": 3.0', '"payment": "3,0"', "decisions.1.payment: got '3,0'"),
        ('"payment": 3.0', '"payment": 3.0, "payment": 0', "given twice"),
        (f'"number": {FIRST + 1}', f'"number": {FIRST}', "listed twice"),
        (f'"number": {FIRST + 1}', '"number": 1', "outside the period"),
        ('"garage"', '"street"', "has network 'street'"),
        ("\n]}", "", "is not JSON"),
    ],
)
def test_damaged_statements_are_refused(tmp_path, export, run, old, new, cause):
    write_ledgers(tmp_path)
    path = export(tmp_path / "a")
    path.write_text(path.read_text().replace(old, new), encoding="utf-16")
    code, _, error = run("settle", export(tmp_path / "b"), path)
    assert code == 2
    assert cause in error


def test_a_study_of_version_0_2_settles(tmp_path, export, run):
    study = shutil.copytree(Path(__file__).parents[2] / "released/d8d0b335/study", tmp_path / "study")
    with Ledger.read(study / "dana/ledger.sqlite") as ledger:
        rows = list(ledger.decisions())
    months = {f"{datetime.fromtimestamp(row.start, UTC):%Y-%m}" for row in rows}
    files = [export(study / name, month) for name in ("anna", "ben", "cafe", "dana") for month in months]
    code, text, _ = run("settle", *files, "--json")
    assert code == 0
    assert json.loads(text)["bills"]["dana"]["due"] == pytest.approx(sum(row.due for row in rows))


def test_any_rows_may_be_lost_while_one_confirmation_remains():
    names, rng = frozenset("abcdefgh"), random.Random(0)
    for _ in range(200):
        present = rng.sample(sorted(names), rng.randint(2, 8))
        payments = {member: float(rng.randint(-9, 9)) for member in present}
        payments[present[0]] -= sum(payments.values())
        lost = sorted(rng.sample(present, rng.randrange(1, len(present))))
        found = LedgerComparison(given=names)
        found.add_interval({member: decide(1, payments, member) for member in present if member not in lost})
        found.finish()
        assert [(list(rows.members), rows.payment) for rows in found.rebuilt] == [
            (lost, sum(map(payments.get, lost)))
        ]
        assert found.total == 0
