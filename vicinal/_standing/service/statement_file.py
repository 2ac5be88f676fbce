"""Write and read statements: JSON files with one member's payments in a period, without private inputs.

A statement is an object with ``"kind": "vicinal statement"``, ``"format": 1`` and the keys of ``_Contents``:

- ``network``, ``member``, ``interval`` and ``resources`` are those of the ledger.
- ``since`` and ``until`` give the period, as ISO times with an offset.
- ``known_members`` and ``step`` are all members and the largest step of the member's network files.
- ``decisions`` has a ``_Row`` for each interval that the member recorded.

A row's keys are those of ``Decision``, but a fallback has no price or payment. ``payments`` is the sum of all
payments as the vote counted it, and ``imbalance`` is what the mechanism means that sum to be.
"""

import bisect
import json
import operator
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Annotated, Literal, NotRequired, TextIO, TypedDict

from pydantic import AwareDatetime, ConfigDict, Field, TypeAdapter, ValidationError, with_config

from vicinal._standing.member.decision import Decision
from vicinal._standing.service.owner_messages import reject_duplicate_keys
from vicinal._standing.service.statement import LedgerStatement, first_number_from, require_same_network
from vicinal.errors import UserError
from vicinal.topologies._files.text_decoding import decode_text

if TYPE_CHECKING:
    from datetime import datetime
    from pathlib import Path

    from vicinal._standing.member.ledger import Ledger

FORMAT, _KIND = 1, "vicinal statement"
_REMEDY = "expected the output of vicinal ledger DIR --statement MONTH"

_Name = Annotated[str, Field(pattern=r"^[A-Za-z0-9_-]+$")]
# The bound keeps every sum finite.
_Amount = Annotated[float, Field(strict=True, gt=-1e100, lt=1e100)]
_Count = Annotated[int, Field(strict=True, ge=0, lt=2**63)]


@with_config(ConfigDict(allow_inf_nan=False))
class _Row(TypedDict):
    number: Annotated[int, Field(strict=True)]
    id: str | None
    status: Literal["confirmed", "unconfirmed", "fallback"]
    roster: _Count | None
    members: _Count
    limit: tuple[_Amount, ...]
    price: tuple[_Amount, ...]
    payment: _Amount | None
    payments: _Amount | None
    imbalance: _Amount
    energy: _Amount | None
    # Only rows with such a finding have these keys. Version 0.3 ignores them.
    excess: NotRequired[str | None]
    doubt: NotRequired[str | None]


@with_config(ConfigDict(allow_inf_nan=False))
class _Contents(TypedDict):
    network: _Name
    member: _Name
    since: AwareDatetime
    until: AwareDatetime
    interval: Annotated[_Amount, Field(ge=1e-6)]
    resources: tuple[str, ...]
    step: Annotated[_Amount, Field(gt=0)] | None
    known_members: frozenset[_Name]
    decisions: list[_Row]


def write_statement(ledgers: Sequence[Ledger], since: datetime, until: datetime, out: TextIO) -> int:
    """Write the statement of one member for the intervals that start in ``[since, until)``, and return the
    number of its rows.

    Raises:
        UserError: if the ledgers belong to several members, or contradict each other.
    """
    statement = LedgerStatement(ledgers, since.timestamp(), until.timestamp())
    if len(statement.totals) > 1:
        raise UserError(f"--statement: got ledgers of {', '.join(statement.totals)}; expected one member's")
    rows = [json.dumps(_decision_to_row(decision)) for _, decision in statement.read()]
    if statement.merge_conflicts:
        raise UserError(f"{statement.merge_conflicts[0]}; write a statement for each ledger")
    head = {
        "format": FORMAT,
        "kind": _KIND,
        "network": statement.network,
        "member": ledgers[0].member,
        "since": since.isoformat(),
        "until": until.isoformat(),
        "interval": ledgers[0].interval,
        "resources": statement.resources,
        "step": statement.comparison.step,
        "known_members": sorted(statement.comparison.known),
    }
    out.write(f'{json.dumps(head)[:-1]}, "decisions": [\n' + ",\n".join(rows) + "\n]}\n")
    return len(rows)


def _decision_to_row(decision: Decision) -> _Row:
    # The payment of a failed decision was never due, but would reveal what the member asked for.
    stands = decision.status != "fallback"
    row: _Row = {
        "number": decision.number,
        "id": decision.id,
        "status": decision.status,
        "roster": decision.roster,
        "members": decision.members,
        "limit": decision.limit,
        "price": decision.price if stands else (),
        "payment": decision.payment if stands else None,
        "payments": (decision.verdict or {}).get("payments") if stands else None,
        "imbalance": decision.imbalance if stands else 0.0,
        "energy": decision.energy,
    }
    if decision.excess or decision.doubt:
        row["excess"], row["doubt"] = decision.excess, decision.doubt
    return row


class StatementFile:
    """A statement that was read from a file. It can be compared like a ``Ledger``.

    Attributes:
        since, until: the period, in the time zone in which the statement was written.
        numbers: the numbers of the decisions in the period.
    Raises:
        UserError: if the file cannot be read, or is not a valid statement.
    """

    def __init__(self, path: Path) -> None:
        data = _read_contents(path)
        self.path = path
        self.network = data["network"]
        self.member = data["member"]
        self.interval = data["interval"]
        self.resources = data["resources"]
        self.step = data["step"]
        self.since = data["since"]
        self.until = data["until"]
        self.known_members = data["known_members"]
        if self.until <= self.since:
            raise UserError(f"{path}: until is not after since; {_REMEDY}")
        self.numbers = _numbers_in_period(self.since, self.until, self.interval)
        self._decisions: list[Decision] = []
        for row in sorted(data["decisions"], key=operator.itemgetter("number")):
            if fault := self._find_fault(row):
                raise UserError(f"{path}: decision {row['number']} {fault}; {_REMEDY}")
            self._decisions.append(self._row_to_decision(row))

    def decisions(self, first: int | None = None, last: int | None = None) -> Iterator[Decision]:
        """Iterate over the decisions numbered ``first`` to ``last`` inclusive, in ascending order."""
        key = operator.attrgetter("number")
        start = 0 if first is None else bisect.bisect_left(self._decisions, first, key=key)
        stop = None if last is None else bisect.bisect_right(self._decisions, last, key=key)
        return iter(self._decisions[start:stop])

    def _find_fault(self, row: _Row) -> str | None:
        if row["number"] not in self.numbers:
            return "lies outside the period"
        if self._decisions and self._decisions[-1].number == row["number"]:
            return "is listed twice"
        if len(row["limit"]) != len(self.resources):
            return f"has {len(row['limit'])} limits for {len(self.resources)} resources"
        if row["status"] != "fallback" and (row["id"] is None or not row["members"]):
            return f"is {row['status']}, but has no id or no members"
        return None

    def _row_to_decision(self, row: _Row) -> Decision:
        figures = {"payments": row["payments"], "imbalance": row["imbalance"] or None}
        return Decision(
            row["number"],
            row["number"] * self.interval,
            row["status"],
            id=row["id"],
            limit=row["limit"],
            price=row["price"],
            payment=row["payment"],
            members=row["members"],
            verdict={key: value for key, value in figures.items() if value is not None},
            roster=row["roster"],
            energy=row["energy"],
            excess=row.get("excess"),
            doubt=row.get("doubt"),
        )


def read_statements(paths: Sequence[Path]) -> list[StatementFile]:
    """Read the statements that are to be settled together.

    Raises:
        UserError: if one is invalid, or they differ in their network or in the period that they cover.
    """
    statements = [StatementFile(path) for path in paths]
    by_member: dict[str, list[StatementFile]] = {}
    for statement in statements:
        require_same_network(statement, statements[0])
        by_member.setdefault(statement.member, []).append(statement)
    base, *others = by_member.values()
    for group in others:
        if _covered_numbers(group) != _covered_numbers(base):
            raise UserError(
                f"{_describe_coverage(group)}, but {_describe_coverage(base)}; expected the same period from "
                "every member. Write the statements for the same months, and with the same --timezone"
            )
    return statements


def covered_periods(statements: Sequence[StatementFile]) -> list[tuple[datetime, datetime]]:
    """Return the union of the statements' periods as (since, until) pairs."""
    periods: list[tuple[datetime, datetime]] = []
    for since, until in sorted((statement.since, statement.until) for statement in statements):
        if periods and since <= periods[-1][1]:
            periods[-1] = periods[-1][0], max(until, periods[-1][1])
        else:
            periods.append((since, until))
    return periods


def describe_periods(statements: Sequence[StatementFile]) -> str:
    """Return the union of the statements' periods as text."""
    return " and ".join(
        f"{since.isoformat(timespec='minutes')} to {until.isoformat(timespec='minutes')}"
        for since, until in covered_periods(statements)
    )


def _covered_numbers(statements: Sequence[StatementFile]) -> list[range]:
    return [
        _numbers_in_period(since, until, statements[0].interval)
        for since, until in covered_periods(statements)
    ]


def _numbers_in_period(since: datetime, until: datetime, interval: float) -> range:
    return range(*(first_number_from(time.timestamp(), interval) for time in (since, until)))


def _describe_coverage(files: Sequence[StatementFile]) -> str:
    return (
        f"{files[0].member} ({', '.join(str(file.path) for file in files)}) covers {describe_periods(files)}"
    )


def _read_contents(path: Path) -> _Contents:
    try:
        content = path.read_bytes()
        if content.startswith(b"SQLite format"):
            raise ValueError("it is a ledger")
        data = json.loads(decode_text(content), object_pairs_hook=reject_duplicate_keys)
    except OSError as error:
        raise UserError(f"{path}: {error.strerror}; {_REMEDY}") from None
    except (ValueError, RecursionError) as error:
        raise UserError(f"{path}: is not JSON ({error}); {_REMEDY}") from None
    if not isinstance(data, dict) or data.get("kind") != _KIND or type(data.get("format")) is not int:
        raise UserError(f"{path}: is not a statement; {_REMEDY}")
    if data["format"] != FORMAT:
        raise UserError(
            f"{path}: has format {data['format']}, and this version reads {FORMAT}; upgrade vicinal"
        )
    try:
        return TypeAdapter(_Contents).validate_python(data)
    except ValidationError as error:
        fault = error.errors()[0]
        value = "" if fault["type"] == "missing" else f"got {fault['input']!r:.60}; "
        raise UserError(f"{path}: {'.'.join(map(str, fault['loc']))}: {value}{fault['msg']}") from None
