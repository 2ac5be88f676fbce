"""Check in virtual time that the OCPP link reports chargers that misbehave, and only those.

Four members run the real link, each against a simulated charger. Agents crash, connections break, and cars
come, fill up and leave. About half of the chargers begin to misbehave once they are commissioned.

With --quirks, each charger has a harmless quirk that real ones are reported to have. Two of them obey, and
the other two misbehave in a way that their quirk might hide.

python -m benchmarks.charger_faults [--seeds 300] [--first 0] [--quirks]
"""

import argparse
import asyncio
import logging
import math
import random
import statistics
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
from vicinal._standing.charger.readings import POWER
from vicinal._standing.charger.settings import ChargerSettings
from vicinal._standing.member.member import Member, write_inline
from vicinal._standing.study.network import VirtualStandingNetwork

if TYPE_CHECKING:
    from vicinal._standing.charger.connection import ChargerConnection
    from vicinal._standing.charger.session import ChargerSession
    from vicinal._standing.member.decision import Decision
    from vicinal._standing.member.schedule import Schedule

LIMIT_HABITS = ("ignores profiles", "forgets offline", "clock falls back", "old profile", "hides power")
METER_HABITS = ("kWh as Wh", "register restarts")
# The seconds after which faults begin and end, and after which a trial ends.
FAULTS_BEGIN, FAULTS_END, END = 4 * INTERVAL, 10 * INTERVAL, 13 * INTERVAL
# An excess is a power beyond the tolerance of 10 % and 0.2 kW. It must be reported within two intervals of
# its start if a reading shows that power, or if it amounts to this many kWh. Any other one can hide in the
# register's resolution and delay; it is printed if it is not reported.
SMALLEST_EXCESS_KWH = 0.02
# A slow register never shows its resolution, which is then taken to be 0.1 kWh. It also hides what the
# car left unused in outages, and has two refreshes more to show an excess.
SMALLEST_SLOW_EXCESS_KWH = 0.1 + SMALLEST_EXCESS_KWH
# A register that hardly moves may only be coarse or slow. It must be doubted once one process of the agent
# has watched the car draw this many kWh.
STANDSTILL_KWH = 0.4
KILOWATTS_PER_AMPERE, MAX_AMPERES = 0.69, 16.0
# For each quirk, the habits from which its disobedient twin draws one.
QUIRKS = {
    "reports the house": ("ignores profiles", "hides power"),
    "needs 8 A": ("ignores profiles", "only switches"),
    "slow register": ("hides power",),
    "aligned values": ("clock falls back", "hides readings"),
}
HOUSE_KILOWATTS = 0.6
MIN_POWER_FOR_8_AMPERES = 5.6
# The seconds between the refreshes of a slow register, and between clock-aligned values.
REFRESH_SECONDS, ALIGNED_SECONDS = 240, 7
# Trials with quirks are this many times as long. They end just after a slow register's fifth refresh.
QUIRK_TIME_FACTOR = 3.1


class SimulatedCharger:
    """A charger with a car, which also stands in for its connection to the agent.

    Attributes:
        excesses: for each run of seconds above the limit, the Unix time and the kWh so far of each second.
        watched: the kWh that it drew while it was connected to the present process of the agent.
        unused_offline: the kWh of its limits that a charger with a quirk left unused in outages.
        reachable: the seconds at which it was connected to a running agent.
        shown: the seconds at which a reading showed a power above the limit.
    """

    name = "box"
    quirk: str | None = None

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
        self.watched = self.unused_offline = 0.0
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

    @property
    def unreported(self) -> float:
        """The kWh that its register has counted, but does not show yet."""
        return (self._register - self._read_register()) / 1000 if self.quirk == "slow register" else 0.0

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
        self._power = self._draw(amperes) if draws else 0.0
        self._audit()
        status = "Charging" if self._power else "SuspendedEV" if amperes else "SuspendedEVSE"
        status = "Available" if not self.plugged else "Finishing" if self.stopped else status
        if online and status != self._status:
            self._status = status
            self.outbox.append(("StatusNotification", {"connector_id": 1, "status": status}))
        if online or self._queues_offline:
            self._read_meter()

    def _draw(self, amperes: float) -> float:
        """Return the kW that a hungry car takes when it is offered this current."""
        return amperes * KILOWATTS_PER_AMPERE * self._voltage

    def _read_register(self) -> float:
        return self._register // self._resolution * self._resolution

    def _read_meter(self) -> None:
        if len(self._offered) % self._sample == 0 and (self._power or not self._silent_pause):
            self._queue_reading()

    def _queue_reading(self) -> None:
        register = self._read_register()
        register = register / 1000 if self.habit == "kWh as Wh" else register
        power = min(self._power, self._limits[-1]) if self._has("hides power") else self._power
        if self._exceeding and power == self._power:
            self.shown.add(self.now)
        values: list[dict[str, Any]] = [
            {"value": round(register)},
            {"measurand": POWER, "value": 1000 * power},
        ]
        self._send_values(self._clock, values)

    def _send_values(self, time: float, values: list[dict[str, Any]]) -> None:
        stamp = datetime.fromtimestamp(math.floor(time), UTC).isoformat()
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


class QuirkyCharger(SimulatedCharger):
    """A charger with one of ``QUIRKS``. Unless it ``obeys``, it also has one of that quirk's habits."""

    def __init__(self, rng: random.Random, quirk: str, *, obeys: bool) -> None:
        super().__init__(rng)
        self.quirk = quirk
        self.habit = None if obeys else rng.choice(QUIRKS[quirk])
        self._habit_from = START + QUIRK_TIME_FACTOR * (self._habit_from - START)
        self._silent_pause |= quirk == "aligned values"
        self._shown_register = self._register
        self._powers: list[float] = []

    async def request(self, action: str, **payload: Any) -> str:
        if payload.get("requested_message") == "MeterValues" and not self._has("hides readings"):
            self._queue_reading()
        return await super().request(action, **payload)

    def _draw(self, amperes: float) -> float:
        if self._has("hides readings") or (self._has("only switches") and amperes):
            amperes = MAX_AMPERES
        if self.quirk == "needs 8 A" and amperes < 8:
            return 0.07 * super()._draw(amperes)
        return super()._draw(amperes)

    def _read_register(self) -> float:
        return self._shown_register if self.quirk == "slow register" else super()._read_register()

    def run_second(self, now: float, *, online: bool) -> None:
        if len(self._offered) % REFRESH_SECONDS == 0:
            self._shown_register = super()._read_register()
        self._powers.append(self._power)
        super().run_second(now, online=online)
        if not online:
            self.unused_offline += max(0.0, 1.1 * self._limits[-1] + 0.2 - self._power) / 3600

    def _read_meter(self) -> None:
        if self.quirk == "aligned values" and len(self._offered) % ALIGNED_SECONDS == 0:
            mean = statistics.fmean(self._powers[-ALIGNED_SECONDS:])
            values: list[dict[str, Any]] = [
                {"value": round(self._read_register()), "context": "Sample.Clock"},
                {"measurand": POWER, "value": 1000 * mean, "context": "Sample.Clock"},
            ]
            self._send_values(self._clock - ALIGNED_SECONDS, values)
        if not (self._has("hides readings") and self._exceeding):
            super()._read_meter()
        if self.quirk == "reports the house" and len(self._offered) % 5 == 0:
            watts = 1000 * (self._power + HOUSE_KILOWATTS)
            house = {"measurand": POWER, "location": "Inlet", "value": watts}
            self._send_values(self._clock, [house, {"location": "Inlet", "value": 2 * self._register}])


def _amperes_at(profile: list[tuple[float, float]], time: float) -> float:
    return min([MAX_AMPERES, *[amperes for start, amperes in profile if start <= time][-1:]])


class ChargerTrial(VirtualStandingNetwork):
    """One simulation, generated from a seed. It must be created and run on an event loop."""

    def __init__(self, seed: int, folder: Path, *, quirks: bool = False) -> None:
        self._random, self._records = random.Random(seed), folder
        self._file = build_network("summary", ["ab", "bc", "cd", "da"], dict.fromkeys("abcd", 6.0))
        self.chargers = {name: SimulatedCharger(self._random) for name in "abcd"}
        self._time_factor = QUIRK_TIME_FACTOR if quirks else 1
        if quirks:
            twins = self._random.sample("abcd", 2)
            for name, quirk in zip("abcd", self._random.sample(sorted(QUIRKS), 4), strict=True):
                self.chargers[name] = QuirkyCharger(self._random, quirk, obeys=name not in twins)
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
        if self.chargers[name].quirk == "needs 8 A":  # the inputs of this network describe no cars
            self._links[name].monitor.read_min_power = lambda: MIN_POWER_FOR_8_AMPERES  # type: ignore[method-assign]

    def crash(self, name: str) -> None:
        super().crash(name)
        self.chargers[name].watched = 0.0
        self._links.pop(name, None)
        self._sessions.pop(name, None)

    def _send_schedule(self, name: str, schedule: Schedule) -> None:
        self._links[name].offer(schedule)

    async def simulate(self) -> list[str]:
        """Run the trial, and return its violations."""
        begin, end, last = (self._time_factor * seconds for seconds in (FAULTS_BEGIN, FAULTS_END, END))
        with self:
            for second in range(1, int(last)):
                self.run_until(START + second + 0.25)
                if begin < second < end and self._random.random() < 0.08 / self._time_factor:
                    self._disturb(START + end)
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
        """Return the violations of one charger, and count what it did."""
        charger = self.chargers[name]
        self.counts[charger.habit or "obedient"] += 1
        self.counts["stopped"] += charger.stopped
        if charger.quirk:
            self.counts[f"{charger.quirk}: {'twins' if charger.habit else 'obedient'}"] += 1
        rows = list(self.sites[name].ledger.decisions())
        normal = ("not connected", "not commissioned. ", "not commissioned: in the last test")
        alarms = [(time, text) for time, text in self._alarms[name] if not text.startswith(normal)]
        found = self._check_energy(charger, rows) + self._check_excesses(name, rows, alarms)
        if charger.habit is None:
            found += self._check_obedient(name, rows, alarms)
        if charger.quirk and charger.habit:
            caught = any(" drew " in text or "clock is wrong" in text for _, text in alarms)
            self.counts[f"{charger.quirk}: twins caught"] += caught
            if charger.habit == "clock falls back" and not caught:
                found.append("its wrong clock is not reported")
        return found

    def _check_obedient(self, name: str, rows: list[Decision], alarms: list[tuple[float, str]]) -> list[str]:
        charger = self.chargers[name]
        doubted = any(row.doubt for row in rows)
        if charger.quirk == "slow register":  # until its first refresh, it cannot be told from a dead one
            alarms = [(time, text) for time, text in alarms if not text.startswith("the register counted 0 ")]
            doubted = any(row.doubt and not row.doubt.startswith("the register counted 0 ") for row in rows)
        found = []
        if alarms or doubted or any(row.excess for row in rows) or charger.stopped:
            found.append(f"false alarm: {charger.quirk or 'no quirk'}: {alarms[:1]}")
        if charger.quirk and not self._links[name].monitor.supervisor.commissioned:
            found.append(f"{charger.quirk}: it has not passed the test")
        return found

    def _check_energy(self, charger: SimulatedCharger, rows: list[Decision]) -> list[str]:
        doubted = any(row.doubt for row in rows)
        self.counts["with doubtful energy"] += doubted
        lost = charger.drawn - charger.unreported - sum(row.energy or 0 for row in rows)
        if abs(lost) <= 0.03 or doubted:
            return []
        if charger.habit == "kWh as Wh" and charger.watched < STANDSTILL_KWH:
            self.counts["wrong units not noticed yet"] += 1
            return []
        return [f"{charger.habit}: the ledger silently lacks {lost:.3f} kWh"]

    def _check_excesses(self, name: str, rows: list[Decision], alarms: list[tuple[float, str]]) -> list[str]:
        charger = self.chargers[name]
        is_slow = charger.quirk == "slow register"
        deadline = int(2 * INTERVAL) + (2 * REFRESH_SECONDS if is_slow else 0)
        smallest = SMALLEST_SLOW_EXCESS_KWH + charger.unused_offline if is_slow else SMALLEST_EXCESS_KWH
        found = []

        def is_reported(since: float) -> bool:
            end = max([time for time in charger.reachable if time >= since][:deadline])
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
            if kwh >= smallest or any(time in charger.shown for time, _ in run):
                found.append(text)
            else:
                self.hidden.append(f"{name}: {text}; no reading showed its power")
        return found


async def run_trial(seed: int, *, quirks: bool = False) -> tuple[list[str], Counter[str]]:
    """Return the violations and the counts of one seed, and print its other unreported excesses."""
    with tempfile.TemporaryDirectory() as folder:
        trial = ChargerTrial(seed, Path(folder), quirks=quirks)
        violations = await trial.simulate()
        for text in trial.hidden:
            print(f"seed {seed}: {text}", flush=True)
        return violations, trial.counts


def main() -> int:
    """Print each violation and the totals."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--seeds", type=int, default=300, help="the number of trials")
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--quirks", action="store_true", help="give each charger a harmless quirk")
    options, totals = parser.parse_args(), Counter[str]()
    logging.getLogger("vicinal.agent").setLevel(logging.ERROR)
    for seed in range(options.first, options.first + options.seeds):
        violations, counts = asyncio.run(run_trial(seed, quirks=options.quirks))
        totals.update({"seeds": 1, "violations": len(violations), **counts})
        for violation in violations:
            print(f"seed {seed}: violation: {violation}", flush=True)
        if totals["seeds"] % 50 == 0:
            print(f"{totals['seeds']} of {options.seeds} seeds", file=sys.stderr, flush=True)
    print(", ".join(f"{name} {count}" for name, count in totals.items()))
    return int(totals["violations"] > 0)


if __name__ == "__main__":
    sys.exit(main())
