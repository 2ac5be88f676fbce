"""Check in virtual time that the OCPP link reports chargers that misbehave, and only those.

Four members run the real link, each against a simulated charger. Agents crash, connections break, and cars
come, fill up and leave. About half of the chargers begin to misbehave once they are commissioned.

python -m benchmarks.charger_faults [--seeds 300] [--first 0]
"""

from __future__ import annotations

import argparse
import asyncio
import logging
import math
import random
import sys
import tempfile
from collections import Counter
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

from benchmarks.standing_faults import GUARD, INTERVAL, START, build_network
from vicinal._standing.charger.link import ChargerLink
from vicinal._standing.charger.profiles import Wiring
from vicinal._standing.charger.settings import ChargerSettings
from vicinal._standing.member.member import Member, write_inline
from vicinal._standing.study.network import VirtualStandingNetwork

if TYPE_CHECKING:
    from vicinal._standing.charger.connection import ChargerConnection
    from vicinal._standing.charger.session import ChargerSession
    from vicinal._standing.member.schedule import Schedule

LIMIT_HABITS = ("ignores profiles", "forgets offline", "clock falls back", "old profile", "hides power")
METER_HABITS = ("kWh as Wh", "register restarts")
# The seconds after which faults begin and end, and after which a trial ends.
FAULTS_BEGIN, FAULTS_END, END = 4 * INTERVAL, 10 * INTERVAL, 13 * INTERVAL
# An excess is a power beyond the tolerance of 10 % and 0.2 kW. It must be reported within two intervals of
# its start if a reading shows that power, or if it amounts to this many kWh. Any other one can hide in the
# register's resolution and delay; it is printed if it is not reported.
SMALLEST_EXCESS_KWH = 0.02
# A register that hardly moves may only be coarse or slow. It must be doubted once one process of the agent
# has watched the car draw this many kWh.
STANDSTILL_KWH = 0.4
KILOWATTS_PER_AMPERE, MAX_AMPERES = 0.69, 16.0


class SimulatedCharger:
    """A charger with a car, which also stands in for its connection to the agent.

    Attributes:
        excesses: for each run of seconds above the limit, the Unix time and the kWh so far of each second.
        watched: the kWh that it drew while it was connected to the present process of the agent.
        reachable: the seconds at which it was connected to a running agent.
        shown: the seconds at which a reading showed a power above the limit.
    """

    name = "box"

    def __init__(self, rng: random.Random) -> None:
        self.habit = rng.choice((*LIMIT_HABITS, *METER_HABITS)) if rng.random() < 0.5 else None
        self._habit_from = START + rng.uniform(FAULTS_BEGIN, FAULTS_END - 2 * INTERVAL)
        self._clock_error, self._reaction = rng.uniform(-1, 1), rng.choice((0, 1, 2))
        self._voltage, self._sample = rng.uniform(0.94, 1.08), rng.choice((1, 1, 2, 3))
        self._resolution = rng.choice((1, 1, 1, 10))  # Wh
        self._queues_offline, self._silent_pause = rng.random() < 0.5, rng.random() < 0.25
        self.now = self.heard_at = START
        self.offline_until, self.plugged, self.hungry, self.stopped = 0.0, True, True, False
        self.drawn, self._register, self._power = 0.0, rng.uniform(1e5, 1e7), 0.0
        self.watched = 0.0
        self._profile: list[tuple[float, float]] = []
        self._agreed: list[tuple[float, float]] = []  # the profile that it has accepted
        self._offered: list[float] = []
        self._limits: list[float] = []
        self._outranked, self._struck, self._status, self._exceeding = False, False, "", False
        self.outbox: list[tuple[str, dict[str, Any]]] = []
        self.excesses: list[list[tuple[float, float]]] = []
        self.reachable: list[float] = []
        self.shown: set[float] = set()

    def _has(self, habit: str) -> bool:
        return self.habit == habit and self.now >= self._habit_from

    @property
    def _clock(self) -> float:
        return self.now + self._clock_error - 3600 * self._has("clock falls back")

    def abort(self) -> None:
        """Lose the connection."""
        self.offline_until = self.now + 2

    async def read_setting(self, key: str) -> str:
        """Answer ``GetConfiguration``."""
        known = {"NumberOfConnectors": 1, "ChargingScheduleMaxPeriods": 16}
        return str((known | {"MeterValueSampleInterval": self._sample}).get(key, "Current"))

    async def request(self, action: str, **payload: Any) -> str:
        """Answer any other request."""
        if action == "SetChargingProfile":
            schedule = payload["cs_charging_profiles"]["charging_schedule"]
            start = datetime.fromisoformat(schedule["start_schedule"]).timestamp()
            periods = schedule["charging_schedule_period"]
            self._agreed = self._profile = [(start + each["start_period"], each["limit"]) for each in periods]
        self._outranked &= payload.get("charging_profile_purpose") != "TxDefaultProfile"
        self.stopped |= action == "RemoteStopTransaction"
        self._status = "" if action == "TriggerMessage" else self._status
        return "Rejected" if action == "ChangeConfiguration" else "Accepted"

    def run_second(self, now: float, *, online: bool) -> None:
        """Charge for a second, and put the resulting messages into ``outbox``."""
        self.now = now
        self.drawn += self._power / 3600
        self.watched += online * self._power / 3600
        self._register += self._power / 3.6
        if self.habit and self._has(self.habit) and not self._struck:
            self._struck, self._outranked = True, self._has("old profile")
            self._register *= not self._has("register restarts")
        if self._has("forgets offline") and not online:
            self._profile = []
        ignores = self._outranked or self._has("ignores profiles") or self._has("hides power")
        self._offered.append(MAX_AMPERES if ignores else _amperes_at(self._profile, self._clock))
        amperes = self._offered[-1 - self._reaction :][0]
        draws = self.plugged and self.hungry and not self.stopped
        self._power = amperes * KILOWATTS_PER_AMPERE * self._voltage * draws
        self._audit()
        status = "Charging" if self._power else "SuspendedEV" if amperes else "SuspendedEVSE"
        status = "Available" if not self.plugged else "Finishing" if self.stopped else status
        stamp = datetime.fromtimestamp(math.floor(self._clock), UTC).isoformat()
        if online and status != self._status:
            self._status = status
            self.outbox.append(("StatusNotification", {"connector_id": 1, "status": status}))
        due = len(self._offered) % self._sample == 0 and (self._power or not self._silent_pause)
        if due and (online or self._queues_offline):
            self._queue_reading(stamp)

    def _queue_reading(self, stamp: str) -> None:
        register = self._register // self._resolution * self._resolution
        register = register / 1000 if self.habit == "kWh as Wh" else register
        power = min(self._power, self._limits[-1]) if self._has("hides power") else self._power
        if self._exceeding and power == self._power:
            self.shown.add(self.now)
        values = [{"value": round(register)}, {"measurand": "Power.Active.Import", "value": 1000 * power}]
        entry = {"timestamp": stamp, "sampled_value": values}
        self.outbox.append(("MeterValues", {"connector_id": 1, "transaction_id": 1, "meter_value": [entry]}))

    def _audit(self) -> None:
        """Compare the true power with the accepted profile, by the true time."""
        self._limits.append(KILOWATTS_PER_AMPERE * _amperes_at(self._agreed, self.now))
        soon = KILOWATTS_PER_AMPERE * _amperes_at(self._agreed, self.now + 2)
        beyond = self._power - 1.1 * max(soon, *self._limits[-1 - int(GUARD) :]) - 0.2
        if beyond > 0:
            run = self.excesses.pop() if self._exceeding else []
            self.excesses.append([*run, (self.now, (run[-1][1] if run else 0.0) + beyond / 3600)])
        self._exceeding = beyond > 0


def _amperes_at(profile: list[tuple[float, float]], time: float) -> float:
    return min([MAX_AMPERES, *[amperes for start, amperes in profile if start <= time][-1:]])


class ChargerTrial(VirtualStandingNetwork):
    """One simulation, generated from a seed. It must be created and run on an event loop."""

    def __init__(self, seed: int, folder: Path) -> None:
        self._random, self._records = random.Random(seed), folder
        self._file = build_network("summary", ["ab", "bc", "cd", "da"], dict.fromkeys("abcd", 6.0))
        self.chargers = {name: SimulatedCharger(self._random) for name in "abcd"}
        self.counts: Counter[str] = Counter()
        self.hidden: list[str] = []  # the unreported excesses that are no violations
        self._links: dict[str, ChargerLink] = {}
        self._sessions: dict[str, ChargerSession] = {}
        self._problems: dict[str, dict[str, str | None]] = {}
        # For each member, the (Unix time, text) of its problems in every second.
        self._alarms: dict[str, list[tuple[float, str]]] = {name: [] for name in "abcd"}
        pools = {name: self._file.pool(name, {"theta": -0.5, "sigma": 11}) for name in "abcd"}
        super().__init__(self._file.config, pools, start=START, seed=seed)

    def restart(self, name: str) -> None:
        super().restart(name)
        site, self._problems[name] = self.sites[name], {}
        assert site.member is not None
        (self._records / name).mkdir(exist_ok=True)
        self._links[name] = ChargerLink(
            ChargerSettings("", 0, "", Wiring(3, 230), False, self._records / name),
            site.member,
            adapter=lambda: self._file.adapter,
            run=lambda action: action(),
            submit=write_inline,
            acknowledge=partial(self._call_member, site, Member.acknowledge),
            on_problem=self._problems[name].__setitem__,
            clock=lambda: self.now,
        )

    def crash(self, name: str) -> None:
        super().crash(name)
        self.chargers[name].watched = 0.0
        self._links.pop(name, None)
        self._sessions.pop(name, None)

    def _send_schedule(self, name: str, schedule: Schedule) -> None:
        self._links[name].offer(schedule)

    async def simulate(self) -> list[str]:
        """Run the trial, and return its violations."""
        with self:
            for second in range(1, int(END)):
                self.run_until(START + second + 0.25)
                if FAULTS_BEGIN < second < FAULTS_END and self._random.random() < 0.08:
                    self._disturb(START + FAULTS_END)
                for name in self.chargers:
                    await self._run_second(name)
            for link in self._links.values():
                link.report_energy()
            self.run_until(self.now + 1)
            return [f"{name}: {text}" for name in self.chargers for text in self._check(name)]

    def _disturb(self, calm_at: float) -> None:
        rng = self._random
        name, until = rng.choice("abcd"), min(calm_at, self.now + INTERVAL * rng.choice((0.1, 0.5, 2.5)))
        charger, event = self.chargers[name], rng.choice(("crash", "outage", "input", "hungry", "plugged"))
        self.counts["crashes and outages"] += event in ("crash", "outage")
        if event == "crash" and name in self._links:
            self.crash(name)
            self.call_at(until, partial(self.restart, name))
        elif event == "outage":
            charger.offline_until = until
        elif event == "input":
            self.set_input(name, {"sigma": rng.uniform(1, 14)})
        elif event != "crash":
            setattr(charger, event, False)
            self.call_at(until, partial(setattr, charger, event, True))

    async def _run_second(self, name: str) -> None:
        charger, link = self.chargers[name], self._links.get(name)
        online = link is not None and self.now >= charger.offline_until
        charger.run_second(self.now, online=online)
        if link is None:
            return
        if online:
            if name not in self._sessions:
                self._sessions[name] = link.attach(cast("ChargerConnection", charger))
            charger.heard_at = self.now
            charger.reachable.append(self.now)
            while charger.outbox:
                link.monitor.handle_request(self._sessions[name], *charger.outbox.pop(0))
            await link.attend(self._sessions[name])
        elif name in self._sessions:
            link.detach(self._sessions.pop(name))
        if self.now % INTERVAL >= INTERVAL - 1:
            link.report_energy()
        self._set_timer(self.sites[name])
        self._alarms[name] += [(self.now, text) for text in self._problems[name].values() if text]

    def _check(self, name: str) -> list[str]:
        charger, rows = self.chargers[name], list(self.sites[name].ledger.decisions())
        normal = ("not connected", "not commissioned. ", "not commissioned: in the last test")
        alarms = [(time, text) for time, text in self._alarms[name] if not text.startswith(normal)]
        doubted, recorded = any(row.doubt for row in rows), any(row.excess for row in rows)
        self.counts[charger.habit or "obedient"] += 1
        self.counts.update({"stopped": charger.stopped, "with doubtful energy": doubted})
        found = []
        if charger.habit is None and (alarms or doubted or recorded or charger.stopped):
            found.append(f"false alarm: {alarms[:1]}")
        if abs(lost := charger.drawn - sum(row.energy or 0 for row in rows)) > 0.03 and not doubted:
            if charger.habit == "kWh as Wh" and charger.watched < STANDSTILL_KWH:
                self.counts["wrong units not noticed yet"] += 1
            else:
                found.append(f"{charger.habit}: the ledger silently lacks {lost:.3f} kWh")

        def is_reported(since: float) -> bool:
            end = max([time for time in charger.reachable if time >= since][: int(2 * INTERVAL)])
            # An interval in which the agent was down has no entry, so the nearest earlier one is marked.
            first = max(row.start for row in rows if row.start <= since)
            booked = any(row.excess and first <= row.start <= end for row in rows)
            return booked and any(since <= time <= end and " drew " in text for time, text in alarms)

        for run in charger.excesses:
            since, kwh = run[0][0], run[-1][1]
            self.counts["excesses"] += 1
            if is_reported(since):
                self.counts["excesses reported in time"] += 1
                continue
            text = f"{charger.habit}: {kwh:.4f} kWh in {len(run)} s from {since - START:.0f} s not reported"
            if kwh >= SMALLEST_EXCESS_KWH or any(time in charger.shown for time, _ in run):
                found.append(text)
            else:
                self.hidden.append(f"{name}: {text}; no reading showed its power")
        return found


async def run_trial(seed: int) -> tuple[list[str], Counter[str]]:
    """Return the violations and the counts of one seed, and print its other unreported excesses."""
    with tempfile.TemporaryDirectory() as folder:
        trial = ChargerTrial(seed, Path(folder))
        violations = await trial.simulate()
        for text in trial.hidden:
            print(f"seed {seed}: {text}", flush=True)
        return violations, trial.counts


def main() -> int:
    """Print each violation and the totals."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--seeds", type=int, default=300, help="the number of trials")
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    options, totals = parser.parse_args(), Counter[str]()
    logging.getLogger("vicinal.agent").setLevel(logging.ERROR)
    for seed in range(options.first, options.first + options.seeds):
        violations, counts = asyncio.run(run_trial(seed))
        totals.update({"seeds": 1, "violations": len(violations), **counts})
        for violation in violations:
            print(f"seed {seed}: violation: {violation}", flush=True)
        if totals["seeds"] % 50 == 0:
            print(f"{totals['seeds']} of {options.seeds} seeds", file=sys.stderr, flush=True)
    print(", ".join(f"{name} {count}" for name, count in totals.items()))
    return int(totals["violations"] > 0)


if __name__ == "__main__":
    sys.exit(main())
