"""Turn a charger's requests into what the agent knows about it: its problems, its energy and its car.

The power and the energy register are compared with the limits. After an outage of either side, the agent
checks the register, any readings that the charger has stored, and one that it asks for before it sends a
profile. A power or register with the location ``Inlet`` is that of the house, and is ignored once the same
quantity has been seen for the outlet or without a location. A register that is refreshed only every few
minutes may catch up with the power that was reported meanwhile, plus 5 %, but never beyond the limits.

After an excess, the agent sets 0 A and acknowledges nothing. If the excess outlasts ``guard`` and three
readings, it stops the transaction. After a pause, it repeats the commissioning test.
"""

import logging
import math
import re
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from vicinal._results.record.run_files.files import write_file_atomically
from vicinal._standing.charger import readings
from vicinal._standing.charger.ceiling import CurrentCeiling
from vicinal._standing.charger.claim import CarClaim
from vicinal._standing.charger.metering import EnergyAccount
from vicinal._standing.charger.record import RECORD_FILE, ChargerRecord, read_record
from vicinal._standing.charger.register import RegisterChange, RegisterCheck
from vicinal._standing.charger.supervisor import ChargerSupervisor
from vicinal._standing.member.mechanism_interface import InputError

if TYPE_CHECKING:
    from vicinal._standing.adapters.base import StandingAdapter
    from vicinal._standing.charger.session import ChargerSession
    from vicinal._standing.charger.settings import ChargerSettings
    from vicinal._standing.member.member import Member

_log = logging.getLogger("vicinal.agent")
_PRODUCT_KEYS = (
    "charge_point_vendor",
    "charge_point_model",
    "charge_point_serial_number",
    "firmware_version",
)
# Some chargers report Available for a moment after a remote stop. The car has left after this many seconds.
_UNPLUGGED_SECONDS = 10.0
# A growing register is stored at most once in this many seconds.
_BOOKING_SECONDS = 3.0
# The meter is asked for three readings in each guard time, and for at least one in this many seconds.
LONGEST_SAMPLE_SECONDS = 10


class ChargerMonitor:
    """What the agent knows about its charger. It sends the charger nothing; ``ChargerLink`` does that, and
    describes the arguments.

    Attributes:
        session: the present connection, or None.
    """

    def __init__(
        self,
        settings: ChargerSettings,
        member: Member,
        adapter: Callable[[], StandingAdapter],
        run: Callable[[Callable[[], object]], object],
        submit: Callable[[Callable[[], None], Callable[[BaseException | None], None]], object],
        on_problem: Callable[[str, str | None], object],
        clock: Callable[[], float],
    ) -> None:
        self._settings = settings
        self._member = member
        self._adapter = adapter
        self._run = run
        self._submit = submit
        self._on_problem = on_problem
        self._clock = clock
        self._use_record(read_record(settings.folder / RECORD_FILE))
        self._saved = self.record.encode()
        self.session: ChargerSession | None = None
        self._malformed = 0
        self._was_trusted = True
        self._booked_at = 0.0
        self._doubt: tuple[str | None, float] = None, 0.0  # the latest doubt, and when it stops being shown

    def _use_record(self, record: ChargerRecord) -> None:
        member = self._member
        wiring = self._settings.wiring
        self.record = record
        self.ceiling = CurrentCeiling(record, wiring, member.config.guard)
        self.supervisor = ChargerSupervisor(wiring, record.periods, self.ceiling)
        self._register = RegisterCheck(record, self.ceiling)
        self._inlet_since = math.inf
        self._energy = EnergyAccount(member, record, self._register)
        report = partial(self._on_problem, "charger power")
        self._claim = CarClaim(member, record, self.ceiling, wiring, self._adapter, report)
        member.adjust_input = self._claim.adjust_input

    def begin_session(self, session: ChargerSession) -> None:
        """Take note of a new connection. Another charger, or another wiring, must pass the test again."""
        self.session = session
        wiring = self._settings.wiring.phases, self._settings.wiring.volts
        if session.connection.name != self.record.name:
            self._energy.book(self._clock(), lambda: None)
            self._use_record(ChargerRecord(name=session.connection.name))
        if wiring != self.record.wiring:
            self.record.wiring = wiring
            self.supervisor = ChargerSupervisor(self._settings.wiring, 0, self.ceiling)

    def report_energy(self, *, departed: bool = False) -> None:
        """Add the metered energy to the ledger, and subtract it from what the car needs. While the meter is
        silent, the plan goes on estimating the energy from the limits.
        """
        now = self._clock()
        self._energy.excess = self._energy.excess or self.supervisor.excess
        self._run(partial(self._energy.book, now, self.save_record))
        if self.session is not None and self.session.status is not None and not self._is_meter_silent():
            self._change_input(partial(self._energy.update_plan, self._adapter(), now, departed=departed))

    def read_min_power(self) -> float:
        """Return the kW below which the owner's car does not charge, according to the input, or 0."""
        update = self._member.input_update.in_force_at(self._clock())
        try:
            checked = self._member.check_input(update.values)
        except InputError:  # the member reports that, and takes no part in decisions meanwhile
            return 0.0
        request = self._adapter().describe_charging(checked)
        return request.min_power if request else 0.0

    def _change_input(self, change: Callable[[], None]) -> None:
        def attempt() -> None:
            try:
                change()
            except InputError as error:
                self._on_problem("charger input", f"the input cannot follow the charger: {error}")
            else:
                self._on_problem("charger input", None)

        self._run(attempt)

    # The charger's requests

    def handle_request(self, session: ChargerSession, action: str, payload: dict[str, Any]) -> None:
        """Take note of a request from the charger. The keys of its payload are in snake case."""
        now = self._clock()
        supervisor = self.supervisor
        excess = supervisor.excess
        clock_error = supervisor.clock_error
        connector = _read_integer(payload.get("connector_id"))
        if (transaction := _read_integer(payload.get("transaction_id"))) is not None:
            self.record.transaction = transaction
        try:
            if action == "BootNotification":
                self._note_boot(session, payload)
            elif action == "StatusNotification":
                self._note_status(session, connector, payload, now)
            elif action == "MeterValues":
                self._note_meter_values(session, connector, payload, now)
            elif action in ("StartTransaction", "StopTransaction"):
                self._note_transaction(payload, now, starts=action == "StartTransaction")
        except ValueError:
            self.count_malformed()
        began = supervisor.excess and not excess
        if began:  # it does not hold what it has accepted
            session.accepted_periods = None
            session.cleared = False
            session.stop_result = ""
        elif supervisor.clock_error != clock_error:
            session.accepted_periods = None
        if supervisor.excess and supervisor.drew_at >= now:
            self._energy.excess = self._energy.excess or supervisor.excess
        # After a crash, the check resumes at the stored register, so limits unused since then hide an excess.
        grown = self._register.value != self.record.register_kwh
        if began or (grown and abs(now - self._booked_at) >= _BOOKING_SECONDS):
            self._booked_at = now
            self._run(partial(self._energy.book, now, self.save_record))
        self.report()
        session.wake.set()

    def _note_boot(self, session: ChargerSession, payload: dict[str, Any]) -> None:
        session.note_boot()
        product = " ".join(f"{payload.get(key, '')!a:.50}" for key in _PRODUCT_KEYS)
        if product != self.record.product:
            self.record.product = product
            self.record.forget_meter_habits()
            self._inlet_since = math.inf
            self.supervisor = ChargerSupervisor(self._settings.wiring, 0, self.ceiling)

    def _note_status(
        self, session: ChargerSession, connector: int | None, payload: dict[str, Any], now: float
    ) -> None:
        session.highest_connector = max(session.highest_connector, connector or 0)
        if connector != 1:
            return
        record = self.record
        status = str(payload.get("status"))[:20]
        session.note_status(status, readings.parse_timestamp(payload.get("timestamp")), now)
        if session.status == "Available" and record.car_present:
            record.car_present = False
            self.report_energy(departed=True)
        elif session.plugged_in and not record.car_present:
            record.car_present = True
            self._change_input(partial(self._claim.begin_visit, now, plugged_in=True))
        self.follow_status(session)

    def follow_status(self, session: ChargerSession) -> None:
        """Draw the conclusions from the status and from how long it has lasted."""
        supervisor = self.supervisor
        status = session.status
        since = session.status_since
        now = self._clock()
        if "NumberOfConnectors" in session.unread:
            supervisor.connectors = max(supervisor.connectors, session.highest_connector)
        if status is None:
            return
        self._register.note_status(status, now)
        if supervisor.sample_seconds:
            supervisor.check_status(status, since, now)
        drawing = supervisor.drew_at > max(since, now - readings.longest_silence(self._sample_seconds))
        self._claim.observe(status, since, now, supervisor.reaction_seconds, drawing=drawing)
        if status == "Available" and now - since >= _UNPLUGGED_SECONDS:
            self.record.stopped = False

    def _note_meter_values(
        self, session: ChargerSession, connector: int | None, payload: dict[str, Any], now: float
    ) -> None:
        supervisor = self.supervisor
        supervisor.connectors = max(supervisor.connectors, connector or 0)
        # Connector 0 is the charger as a whole, whose meter may have a different register.
        session.connector_metered |= connector != 0
        if connector == 0 and session.connector_metered:
            return
        for reading in self._parse_meter_values(payload.get("meter_value"), now):
            if reading.register is None and reading.power is None:
                continue
            live = supervisor.check_time(reading, now)
            change = RegisterChange()
            if (connector or 0) <= 1:
                change = self._register.add_reading(reading, now, self._sample_seconds, live=live)
            supervisor.check_reading(reading, change, now, live=live)
            if not live:
                since = self._register.watched_until
                supervisor.check_stored_reading(reading, since, now, is_new=change.counted > 0)
            self._count(change, now)

    def _parse_meter_values(self, entries: object, now: float) -> list[readings.MeterReading]:
        """Return the readings in a message.

        A new charger may send the house's values before any of its outlet. So ``Inlet`` counts only once the
        charger has passed the test, or its next sample is due. A longer wait would fail the test of a charger
        that calls its own meter the inlet.
        """
        waited = now - self._inlet_since > 0.9 * self._sample_seconds  # a sample may come a little early
        use_inlet = waited or self.supervisor.commissioned
        volts = self._settings.wiring.volts
        meter_readings = readings.parse_meter_values(entries, volts, now, self.record, use_inlet=use_inlet)
        if self.record.reports_inlet:
            self._inlet_since = min(self._inlet_since, now)
        return meter_readings

    @property
    def lacks_outlet_values(self) -> bool:
        """Whether the charger has sent values of its inlet, but no power of its outlet."""
        return self.record.reports_inlet and "power" not in self.record.outlet_quantities

    def _note_transaction(self, payload: dict[str, Any], now: float, *, starts: bool) -> None:
        if starts:  # the car may have been replaced while the agent was down
            self._change_input(partial(self._claim.begin_visit, now, plugged_in=False))
        else:
            self.record.transaction = None
        value = payload.get("meter_start", payload.get("meter_stop"))
        entry = {"timestamp": payload.get("timestamp"), "sampled_value": [{"value": value}]}
        [reading] = readings.parse_meter_values([entry], 0, now)
        self._count(
            self._register.add_transaction_value(reading, now, self._sample_seconds, starts=starts), now
        )

    def _count(self, change: RegisterChange, now: float) -> None:
        self._energy.add(change)
        if change.excess:
            self.supervisor.note_excess(change.excess, now)
            self._energy.excess = f"it {change.excess}"  # unlike a power, this tells how much and how long
        if change.doubt:
            self._doubt = change.doubt, now + self._member.config.interval

    @property
    def _sample_seconds(self) -> int:
        return self.supervisor.sample_seconds or LONGEST_SAMPLE_SECONDS

    def count_malformed(self) -> None:
        """Count a message that was dropped."""
        self._malformed += 1
        if self._malformed.bit_count() == 1:  # log ever more rarely
            _log.warning("%s: malformed messages from the charger: %d", self._member.name, self._malformed)

    # Reporting

    def _is_meter_silent(self) -> bool:
        session = self.session
        now = self._clock()
        if session is None or session.status != "Charging":
            return False
        silence = now - max(self._register.arrived, session.status_since)
        return silence > readings.longest_silence(self._sample_seconds)

    def report(self) -> None:
        """Publish the charger's problems, and store what is known about it."""
        session = self.session
        supervisor = self.supervisor
        if session is None:
            self._on_problem("charger", "not connected")
        elif session.set_up and supervisor.sample_seconds:
            self._on_problem("charger", self._describe_problem(session))
            self._on_problem("charger settings", _describe_unread_settings(session.unread))
        self._on_problem("charger meter", self._describe_meter_problem())
        was_trusted = self._was_trusted
        self._was_trusted = supervisor.trusted
        if was_trusted and not supervisor.trusted:
            self._run(self._member.withdraw_acknowledgement)
        if supervisor.tested_periods > self.record.periods:
            _log.info("%s: the charger has passed the commissioning test", self._member.name)
        self.record.periods = supervisor.tested_periods
        self.save_record()

    def _describe_problem(self, session: ChargerSession) -> str | None:
        supervisor = self.supervisor
        problem = (supervisor.trusted and session.fault) or supervisor.problem
        if supervisor.must_stop and session.stop_result:
            return f"{problem}. {session.stop_result}"
        if problem and self.record.stopped and not supervisor.excess:
            return f"{problem}. It was told to stop its transaction; unplug the car before you try again"
        return problem

    def _describe_meter_problem(self) -> str | None:
        if self._is_meter_silent():
            return "it is charging, but reports no energy register"
        latest_doubt, shown_until = self._doubt
        doubt = self.record.register_fault or (latest_doubt if self._clock() < shown_until else None)
        return f"{doubt}; the energy is marked as doubtful" if doubt else None

    def save_record(self, done: Callable[[], object] = lambda: None) -> None:
        """Write the record if it has changed, and then call ``done``, even after a failure."""
        path = self._settings.folder / RECORD_FILE
        content = self.record.encode()

        def finish(error: BaseException | None) -> None:
            self._on_problem("charger record", None if error is None else f"cannot be written: {error}")
            done()

        if content == self._saved:
            done()
        else:
            self._saved = content
            self._submit(partial(write_file_atomically, path, content), finish)


def _describe_unread_settings(keys: list[str]) -> str | None:
    if not keys:
        return None
    text = f"cannot be read: {', '.join(keys)}"
    return f"{text}. Check that it has only one connector" if "NumberOfConnectors" in keys else text


def _read_integer(value: object) -> int | None:
    """Return a number that a charger has sent, perhaps as text, or None if it is no integer."""
    return int(text) if re.fullmatch(r"-?[0-9]{1,18}", text := str(value).strip()) else None
