"""Sum each agent's message counters across restarts of its process, since each restart resets them."""

from collections import Counter
from collections.abc import Mapping
from typing import Any

COUNTERS = ("sent", "sent_bytes", "received", "received_bytes", "resent")


class IncarnationCounters:
    """The latest message counters of each agent, kept separately for each start of its process (incarnation).

    Counters (``vicinal.node._process.agent_reports.agent_counters``) arrive five times per second with
    progress reports, and with the result. Up to 0.2 s of activity before a kill is therefore missing, and an
    incarnation killed before its first report contributes nothing.
    """

    def __init__(self) -> None:
        self._counters: dict[str, dict[int, Mapping[str, Any]]] = {}
        self._restarts: Counter[str] = Counter()

    def update_counters(self, agent: str, account: Mapping[str, Any]) -> None:
        """Save the message counters that an agent has reported. The counters are cumulative, so each
        report replaces the previous report from the same process.
        """
        self._counters.setdefault(agent, {})[account["incarnation"]] = account

    def count_restart(self, agent: str) -> None:
        """Count one restart of the agent."""
        self._restarts[agent] += 1

    def total(self, agent: str) -> dict[str, Any]:
        """Return the agent's message counters, summed across all restarts of its process.

        The result also has ``restarts`` and ``first_round_at``, the time at which round 0 first completed.
        """
        totals: dict[str, Any] = dict.fromkeys(COUNTERS, 0)
        rejected: Counter[str] = Counter()
        heard_from: Counter[str] = Counter()
        first_rounds_at = []
        for counters in self._counters.get(agent, {}).values():
            for name in COUNTERS:
                totals[name] += counters[name]
            if "sent_copies" in counters:  # only async agents count them
                totals["sent_copies"] = totals.get("sent_copies", 0) + counters["sent_copies"]
            rejected.update(counters["rejected"])
            heard_from.update(counters["heard_from"])
            if counters["first_round_at"] is not None:
                first_rounds_at.append(counters["first_round_at"])
        return totals | {
            "rejected": dict(rejected),
            "heard_from": dict(sorted(heard_from.items())),
            "first_round_at": min(first_rounds_at, default=None),
            "restarts": self._restarts[agent],
        }
