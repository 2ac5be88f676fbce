"""Test that the ledgers, statements and other files of standing networks still open."""

import json
import shutil
import tomllib

import pytest

from tests.released.stored import HERE, copy_stored, name_stored
from tests.standing.service.conftest import confirmed
from tests.standing.service.conftest import make_garage as make_garage
from vicinal._cli.entry_point import main
from vicinal._standing.charger.record import read_record
from vicinal._standing.member.ledger import Ledger
from vicinal._standing.service.ledger_view import LedgerView

RELEASE = HERE / "d8d0b335"


@pytest.fixture
def stored(tmp_path):
    """Return a folder with copies of the stored data. SQLite writes beside a ledger even when it reads."""
    for name in ("network", "study"):
        shutil.copytree(RELEASE / name, tmp_path / name)
    return tmp_path


def read_decisions(folder, capsys):
    capsys.readouterr()
    assert main(["ledger", str(folder), "--json"]) == 0
    return json.loads(capsys.readouterr().out)["decisions"]


def test_a_stored_operator_folder_admits_a_member(stored):
    folder = stored / "network/operator"
    assert main(["network", "add", str(folder), "d", "--neighbours", "a"]) == 0
    network = tomllib.loads((folder / "network.toml").read_text())
    assert (network["revision"], network["fallback"]) == (1, {"a": 8, "b": 6, "c": 4, "d": 0})
    assert (folder / "logins/d.login").is_file()


def test_a_stored_network_file_starts_a_new_network(stored):
    source, folder = stored / "network/operator/network.toml", stored / "new"
    assert main(["network", "init", str(source), "--out", str(folder)]) == 0
    created = tomllib.loads((folder / "network.toml").read_text())
    assert created == {"keys": {}} | tomllib.loads(source.read_text())


def test_a_stored_study_lists_all_its_decisions(stored, capsys):
    assert len(read_decisions(stored / "study", capsys)) == 100


def test_the_page_reads_a_stored_study(stored):
    page = LedgerView(stored / "study").read("dana", 100, None, "")
    assert (page["folders"], len(page["decisions"])) == (["anna", "ben", "cafe", "dana"], 25)


@pytest.mark.broker
async def test_members_continue_their_stored_ledgers(make_garage, stored, capsys):
    members = stored / "network/members"
    # Read another copy, so that the agent is the first to open the write-ahead log of the killed member.
    before = read_decisions(shutil.copytree(members, stored / "before"), capsys)
    assert len(before) == 20
    garage = make_garage(interval=4)
    await garage.serve()
    agents = [
        await garage.join(name, state=members / name, input=stored / f"network/inputs/{name}.toml")
        for name in "abc"
    ]
    for agent, share in zip(agents, (4, 6, 8), strict=True):
        await agent.feed.until(confirmed(members=3, share=share, price=2))
    after = read_decisions(members, capsys)
    assert len(after) > len(before)
    assert [decision for decision in before if decision not in after] == []


def settle(statements, capsys):
    capsys.readouterr()
    assert main(["settle", *map(str, sorted(statements.iterdir())), "--json"]) == 0
    return json.loads(capsys.readouterr().out)


@pytest.mark.parametrize(
    ("release", "dues"),
    [
        # Seven decisions divided 16 at the price 8/3, and one divided 18 at the price 2.
        ("134be277", [7 * -112 / 9 - 8, 7 * -16 / 9, 7 * 128 / 9 + 8]),
        ("5b867e62", [-24, 0, 24]),  # three decisions divided 18 at the price 2
    ],
)
def test_stored_statements_settle(release, dues, capsys):
    settlement = settle(HERE / release / "statements", capsys)
    assert settlement["settled"]
    assert [settlement["bills"][member]["due"] for member in "abc"] == pytest.approx(dues, abs=1e-3)


def test_stored_statements_keep_the_findings_of_a_charger(capsys):
    findings = settle(HERE / "5b867e62/statements", capsys)["findings"]
    assert sorted((x["member"], x["kind"]) for x in findings) == [("a", "doubt"), *[("a", "excess")] * 3]


@pytest.mark.parametrize(("release", "member"), [("134be277", "c"), ("5b867e62", "a")])
def test_a_stored_ledger_gives_the_rows_of_its_statement(release, member, tmp_path, capsys):
    ledger = copy_stored(f"{release}/network/members/{member}", tmp_path / member)
    assert main(["ledger", str(ledger), "--statement", "2026-12", "--timezone", "UTC"]) == 0
    found = json.loads(capsys.readouterr().out)["decisions"]
    stored = json.loads((HERE / release / f"statements/{member}.json").read_text())["decisions"]
    for old, new in zip(stored, found, strict=True):
        assert old.items() <= new.items()


def test_a_stored_ledger_has_its_decisions_and_the_names_of_the_members(tmp_path, capsys):
    members = copy_stored("ec9d7ee8/network/members", tmp_path / "members")
    # The demands 7 - price and 9 - price add up to 12 at the price 2.
    shares = [
        (x["member"], x["share"]) for x in read_decisions(members, capsys) if x["status"] == "confirmed"
    ]
    assert sorted(shares) == [("Cafe_Sud", 5)] * 3 + [("b", 7)] * 3
    with Ledger.read(members / "b/ledger.sqlite") as ledger:
        assert ledger.names == {"Cafe_Sud": "Café Süd"}


def test_a_stored_backup_restores(tmp_path, capsys):
    network = copy_stored("134be277/network", tmp_path)
    assert main(["ledger", str(network / "members/b"), "--restore", str(network / "backup/b.sqlite")]) == 0
    restored = read_decisions(network / "members/b", capsys)
    assert len(restored) == 7
    assert restored == read_decisions(network / "restored/b", capsys)


@pytest.mark.parametrize("file", sorted(HERE.rglob("charger.json")), ids=name_stored)
def test_a_charger_s_record_keeps_its_values(file):
    stored = json.loads(file.read_text())
    del stored["format"]
    assert stored.items() <= read_record(file).model_dump(mode="json").items()
