"""Test ``vicinal ledger`` on ledgers with known entries."""

import csv
import io
import json
from dataclasses import replace

import pytest

from vicinal import Decision
from vicinal._cli.entry_point import main
from vicinal._standing.member.config import NetworkConfig
from vicinal._standing.member.ledger import Ledger

DAY = 86_400
CONFIG = NetworkConfig(
    "garage", {}, {"a": ("b",), "b": ("a",)}, {"a": (5,), "b": (5,)}, (10,), DAY, 1, resources=("power",)
)


def write(folder, member, config=CONFIG, **last):
    """Write a member's ledger with one decision for each of the first three days of 1970, and return its
    path. In each decision, member a buys 2 units from b at the price 0.1. ``last`` overrides fields of the
    last decision.
    """
    path, share = folder / f"{member}.sqlite", {"a": 7.0, "b": 3.0}[member]
    trade = {"share": (share,), "limit": (share,), "fallback": (5.0,), "payment": 0.1 * (share - 5)}
    common = {"price": (0.1,), "members": 2, "verdict": {"payments": 0.0}}
    with Ledger.open(path, config, member) as ledger:
        for day in range(3):
            decision = Decision(day, day * DAY, "confirmed", id=f"{day}.a", **trade, **common)
            ledger.write(replace(decision, **last) if day == 2 else decision)
    return str(path)


def test_only_confirmed_payments_are_due(tmp_path, capsys):
    assert (
        main(["ledger", write(tmp_path, "a"), write(tmp_path, "b", status="unconfirmed", verdict=None)]) == 0
    )
    first, second, *_ = capsys.readouterr().out.splitlines()
    assert first == "a in garage owes 0.6: 3 confirmed, 0 unconfirmed, 0 fallback"
    assert second.startswith("b in garage receives 0.4: 2 confirmed, 1 unconfirmed (payments of -0.2 if")


def test_a_period_includes_its_start_and_excludes_its_end(tmp_path, capsys):
    period = "--since", "1970-01-02T01:00+01:00", "--until", "1970-01-03T00:00Z"
    assert main(["ledger", write(tmp_path, "a"), *period, "--json"]) == 0
    data = json.loads(capsys.readouterr().out)
    assert ([each["number"] for each in data["decisions"]], data["totals"]["a"]["due"]) == ([1], 0.2)


def test_a_tag_stays_text_in_spreadsheets_and_terminals(tmp_path, capsys):
    path = write(tmp_path, "b", tag="=1,\r\x1b[2J")
    main(["ledger", path, "--csv"])
    *_, row = csv.DictReader(io.StringIO(capsys.readouterr().out, newline=""))
    assert (row["tag"], row["due"], row["share"]) == ("'=1,\r\x1b[2J", "-0.2", "3.0")
    main(["ledger", path])
    assert "\x1b" not in capsys.readouterr().out


@pytest.mark.parametrize(
    ("last", "cause"),
    [
        ({"status": "fallback"}, "b rejected it"),
        ({"verdict": {"payments": 1.0}}, "verdicts of a, b differ"),
        ({"payment": -0.3}, "payments sum to -0.1"),
        ({"share": (3.001,)}, "shares sum to 10.001"),
    ],
)
def test_contradictions_are_found(tmp_path, capsys, last, cause):
    assert main(["ledger", write(tmp_path, "a"), write(tmp_path, "b", **last)]) == 1
    assert cause in capsys.readouterr().err


def test_ledgers_that_cannot_be_compared_are_refused(tmp_path, capsys):
    a, other = write(tmp_path, "a"), write(tmp_path, "b", replace(CONFIG, name="street"))
    for second, cause in [(a, "each member once"), (other, "'street'"), (str(tmp_path), "No such file")]:
        assert main(["ledger", a, second]) == 2
        assert cause in capsys.readouterr().err
