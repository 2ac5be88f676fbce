"""Test that the ledgers, operator's folder and study stored by release d8d0b335 still open.

The release's ``program.py`` checks the amounts in the ledgers, and resumes agents from the stored stores.
"""

import json
import shutil
import tomllib
from pathlib import Path

import pytest

from tests.standing.service.conftest import confirmed
from tests.standing.service.conftest import make_garage as make_garage
from vicinal._cli.entry_point import main
from vicinal._standing.service.ledger_view import LedgerView

RELEASE = Path(__file__).parent / "d8d0b335"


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
    assert tomllib.loads((folder / "network.toml").read_text()) == tomllib.loads(source.read_text())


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
