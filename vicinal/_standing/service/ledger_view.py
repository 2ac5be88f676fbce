"""Supply the data for the web page that shows an agent's ledger, the log of its periodic allocation
decisions. This module only reads files, so it cannot disturb a running agent.
"""

import copy
import re
import threading
import time
from collections import deque
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING, Any

from vicinal._base.system.folder_lock import is_folder_locked
from vicinal._standing.adapters.bids import hash_json_data
from vicinal._standing.member.ledger import Ledger, LedgerError
from vicinal._standing.member.limits import KEPT_INTERVALS
from vicinal._standing.service.comparison_text import describe_bills
from vicinal._standing.service.outcomes import extract_outcome
from vicinal._standing.service.state_folder import file_version
from vicinal._standing.service.statement import LedgerStatement, LedgerTotals, find_ledgers, open_ledgers
from vicinal.errors import UserError
from vicinal.topologies._graphs.agent_names import name_agent, name_agents_in

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._standing.member.decision import Decision

# The maximum number of decision intervals in one response to the browser.
MAX_INTERVALS = 10_000
# The number of conflicts that the page lists.
_LISTED_CONFLICTS = 10
_FIELDS = ("number", "start", "status", "share", "limit", "fallback", "price", "payment", "members")
# A conflict begins with the id of a decision. The part after its number holds the id of a member.
_DECISION_ID = re.compile(r"^(decision \d+)\S*:")


@dataclass
class _RunningTotals:
    """Running totals over an agent's log of decisions (ledger). An update reads only the entries that may
    have changed since the previous update.
    """

    _final: LedgerTotals = field(default_factory=LedgerTotals)
    _unconfirmed: list[int] = field(default_factory=list)
    _next: int | None = None

    def update(self, ledger: Ledger, newest: int) -> LedgerTotals:
        """Return the totals of all ledger entries. ``newest`` is the agent's latest decision number."""
        # Two kinds of ledger entry are not final yet: the latest KEPT_INTERVALS entries, which the agent may
        # replace after a restart, and unconfirmed entries, which may change at any time.
        settled, recent = newest - KEPT_INTERVALS, []
        # Decision numbers went backwards because the clock was set back, so recompute the totals.
        if self._next is not None and self._next > settled + 1:
            self._final = LedgerTotals()
            self._unconfirmed = []
            self._next = None
        final, unconfirmed = copy.copy(self._final), []
        earlier = filter(None, map(ledger.get, self._unconfirmed))
        for decisions in (earlier, ledger.decisions(self._next)):
            for decision in decisions:
                if decision.number > settled:
                    recent.append(decision)
                elif decision.status == "unconfirmed":
                    unconfirmed.append(decision)
                else:
                    final.add(decision)
        self._final, self._next = final, settled + 1
        self._unconfirmed = [decision.number for decision in unconfirmed]
        totals = copy.copy(final)
        for decision in (*unconfirmed, *recent):
            totals.add(decision)
        return totals


class _CachedComparison:
    """The comparison of all ledgers in a folder. It is repeated only when one of them has changed."""

    def __init__(self) -> None:
        self._version: object = None
        self._result: dict[str, object] = {}
        self._rest_until = 0.0

    def update(self, files: list[Path], since: float) -> dict[str, object]:
        """Return the bills and conflicts from the Unix time ``since`` on, or why there are none."""
        version = [file_version(file.with_name(file.name + end)) for file in files for end in ("", "-wal")]
        if (version, since) != self._version and (began := time.monotonic()) >= self._rest_until:
            self._version, self._result = (version, since), self._compare(files, since)
            # Spend at most about a tenth of the time on comparisons that take more than half a second.
            self._rest_until = began + 10 * seconds if (seconds := time.monotonic() - began) > 0.5 else 0.0
        return self._result

    def _compare(self, files: list[Path], since: float) -> dict[str, object]:
        try:
            with open_ledgers(files) as ledgers:
                names = {member: name for ledger in ledgers for member, name in ledger.names.items()}
                statement = LedgerStatement(ledgers, since, names=names)
                deque(statement.read(), maxlen=0)
                oldest = filter(None, (next(ledger.decisions(), None) for ledger in ledgers))
                has_older = any(decision.start < since for decision in oldest)
        except UserError as error:
            return {"error": str(error)}
        comparison = statement.comparison
        return {
            "since": since if has_older else None,
            "bills": describe_bills(comparison) if statement.resources or comparison.imbalance else [],
            "conflict_count": len(comparison.conflicts),
            "conflicts": [
                _DECISION_ID.sub(r"\1:", text) for text in comparison.conflicts[:_LISTED_CONFLICTS]
            ],
        }


class LedgerView:
    """A read-only view of agents' logs of decisions (ledgers). ``folder`` is either one agent's state
    folder or a folder that contains several, such as the output of a simulation study.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._totals: dict[Path, tuple[object, _RunningTotals]] = {}
        self._comparison = _CachedComparison()
        self._lock = threading.Lock()

    def read(
        self, name: str | None, intervals: int, until: int | None, known: str
    ) -> dict[str, object] | None:
        """Return the ledger data for the web page, or None if it has not changed since the version
        ``known``. This method is thread-safe.

        Args:
            name: the name of a state folder; None selects the first.
            intervals: the number of intervals to return.
            until: the number of the last one; None selects the newest.
            known: the ``version`` of the caller's previous result.
        Raises:
            UserError: if there is no such ledger, or it cannot be read.
        """
        files = {file.absolute().parent.name: file for file in find_ledgers(self.folder)}
        name = next(iter(files), None) if name is None else name
        if name is None or name not in files:
            raise UserError(f"{self.folder}: has no ledger{f' of {name}' if name else ''}")
        file, intervals = files[name], min(max(intervals, 1), MAX_INTERVALS)
        try:
            with self._lock, Ledger.read(file) as ledger:
                summary = {"folders": list(files), "folder": name, **self._summarise(ledger, file, until)}
                summary["folder_names"] = [name_agent(folder, ledger.names) for folder in files]
                if len(files) > 1:
                    newest = max((decision["number"] for decision in summary["latest"]), default=0)
                    since = (newest - MAX_INTERVALS + 1) * ledger.interval
                    summary["comparison"] = self._comparison.update(list(files.values()), since)
                # The version is a hash that tells the browser whether the data has changed. It can omit older
                # ledger entries: they change only when a decision's outcome arrives late, and that also
                # changes the totals, which the hash includes.
                version = hash_json_data(summary, intervals)
                if version == known:
                    return None
                last = summary["last"]
                decisions = [
                    _describe_decision(decision, ledger.names)
                    for decision in ledger.decisions(last - intervals + 1, last)
                ]
        except LedgerError as error:
            raise UserError(str(error)) from None
        return {**summary, "version": version, "decisions": decisions}

    def _summarise(self, ledger: Ledger, file: Path, until: int | None) -> dict[str, Any]:
        latest = ledger.latest(KEPT_INTERVALS)
        # A ledger written by a simulation study contains decisions but no saved agent state.
        simulated = bool(latest) and not ledger.load_state()
        # Ignore entries for future intervals, which exist if the agent's clock once jumped ahead.
        if not simulated:
            latest = (
                ledger.latest(KEPT_INTERVALS, below=int(time.time() // ledger.interval) + KEPT_INTERVALS)
                or latest
            )
        oldest = next(ledger.decisions(), None)
        newest = latest[-1].number if latest else 0
        # Detect a replaced ledger file by both its inode and the number of its first decision, because a new
        # file may reuse the inode.
        identity = file_version(file)[:1], oldest and oldest.number
        if file not in self._totals or self._totals[file][0] != identity:
            self._totals[file] = identity, _RunningTotals()
        return {
            "network": ledger.network,
            "member": name_agent(ledger.member, ledger.names),
            "interval": ledger.interval,
            "resources": ledger.resources,
            "simulated": simulated,
            "running": is_folder_locked(file.parent),
            "totals": asdict(self._totals[file][1].update(ledger, newest)),
            "oldest": oldest and oldest.number,
            "last": newest if until is None else min(until, newest),
            "latest": [_describe_decision(decision, ledger.names) for decision in latest],
        }


def _describe_decision(decision: Decision, names: Mapping[str, str]) -> dict[str, object]:
    return {
        **{name: getattr(decision, name) for name in _FIELDS},
        "reason": decision.reason and name_agents_in(decision.reason, names),
        "tag": decision.tag,
        "late": decision.late,
        "outcome": {} if decision.limit else extract_outcome(decision, names),
    }
