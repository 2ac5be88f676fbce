"""Keep one charger within a member's schedule over OCPP 1.6J, and report what its meter counts."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import re
import time
from functools import partial
from typing import TYPE_CHECKING, Any

from websockets.exceptions import ConnectionClosed

from vicinal._standing.charger import profiles, readings
from vicinal._standing.charger.ceiling import CurrentCeiling
from vicinal._standing.charger.claim import CarClaim
from vicinal._standing.charger.connection import ChargerConnection
from vicinal._standing.charger.metering import EnergyAccount
from vicinal._standing.charger.record import RECORD_FILE, ChargerRecord, read_record
from vicinal._standing.charger.register import RegisterChange, RegisterCheck
from vicinal._standing.charger.server import start_server
from vicinal._standing.charger.session import ChargerSession
from vicinal._standing.charger.supervisor import ChargerSupervisor
from vicinal._standing.member.limits import count_future_steps
from vicinal._standing.member.mechanism_interface import InputError
from vicinal.runner._record.files import write_file_atomically
from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    from collections.abc import Callable

    from websockets.asyncio.server import Server, ServerConnection

    from vicinal._standing.adapters.base import StandingAdapter
    from vicinal._standing.charger.settings import ChargerSettings
    from vicinal._standing.member.member import Member
    from vicinal._standing.member.schedule import Schedule

_log = logging.getLogger("vicinal.agent")
_PRODUCT_KEYS = (
    "charge_point_vendor",
    "charge_point_model",
    "charge_point_serial_number",
    "firmware_version",
)
# Seconds before a profile that the charger did not accept is sent again.
_RETRY_SECONDS = 2.0
# Some chargers report Available for a moment after a remote stop. The car has left after this many seconds.
_UNPLUGGED_SECONDS = 10.0
# The meter is asked for three readings in each guard time, and for at least one in this many seconds.
_LONGEST_SAMPLE_SECONDS = 10


class ChargerLink:
    """The link between a member and its charger.

    Args:
        settings: the owner's settings.
        member: the member.
        adapter: returns the adapter of the current network file.
        run: runs a function that changes the member's state.
        submit: runs a write off the event loop; see ``Member``.
        acknowledge: is called with the id of a schedule once the charger is within it.
        on_problem: is called with a subject and a description, or with None once the problem is over.
        clock: returns Unix time.
    Raises:
        UserError: if the network's shares do not amount to a power, or the charger's record is damaged.
    """

    def __init__(
        self,
        settings: ChargerSettings,
        member: Member,
        *,
        adapter: Callable[[], StandingAdapter],
        run: Callable[[Callable[[], object]], object],
        submit: Callable[[Callable[[], None], Callable[[BaseException | None], None]], object],
        acknowledge: Callable[[str], object],
        on_problem: Callable[[str, str | None], object],
        clock: Callable[[], float] = time.time,
    ) -> None:
        self._settings, self._member, self._adapter, self._run = settings, member, adapter, run
        self._submit, self._acknowledge, self._on_problem = submit, acknowledge, on_problem
        self._clock = clock
        if adapter().power_limit(member.name, member.reserved) is None:
            raise UserError("--ocpp: the network shares several goods; expected one capacity, in kW")
        self._use_record(read_record(settings.folder / RECORD_FILE))
        self._saved = self._record.encode()
        self._schedule, self._acknowledgement_due = member.schedule, True
        self._session: ChargerSession | None = None
        self._server: Server | None = None
        self._failed: asyncio.Future[Exception] = asyncio.get_running_loop().create_future()
        self._malformed, self._was_trusted = 0, True
        self._doubt: tuple[str | None, float] = None, 0.0  # the latest doubt, and when it stops being shown

    def _use_record(self, record: ChargerRecord) -> None:
        member, wiring = self._member, self._settings.wiring
        self._record, self._ceiling = record, CurrentCeiling(record, wiring, member.config.guard)
        self._supervisor = ChargerSupervisor(wiring, record.periods, self._ceiling)
        self._register = RegisterCheck(record, self._ceiling)
        self._energy = EnergyAccount(member, record, self._register)
        report = partial(self._on_problem, "charger power")
        self._claim = CarClaim(member, record, self._ceiling, wiring, self._adapter, report)
        member.adjust_input = self._claim.adjust_input

    async def listen(self) -> None:
        """Start the server.

        Raises:
            UserError: if the address cannot be used.
        """
        settings = self._settings
        self._server = await start_server(
            settings,
            lambda: self._session.connection.name if self._session else None,
            self._serve,
            lambda reason: self._on_problem("charger login", f"a connection was refused: {reason}"),
        )
        _log.info(
            "%s: waiting for a charger on %s, port %d (OCPP is experimental: no real charger has been tried)",
            self._member.name,
            settings.host,
            settings.port,
        )

    async def run(self) -> None:
        """Report the metered energy shortly before each decision begins, until cancelled. Raise any
        unexpected error from serving a connection, which the server would only log.
        """
        self._report()
        while True:
            interval = self._member.config.interval
            lead = min(1.0, interval / 10)
            # Adding half the lead keeps a timer that fires early from firing twice.
            delay = interval + lead / 2 - (self._clock() + 1.5 * lead) % interval
            if (await asyncio.wait([self._failed], timeout=delay))[0]:
                raise self._failed.result()
            self.report_energy()

    async def close(self) -> None:
        """Stop the server and book the remaining energy. The charger keeps its profile."""
        if self._server is not None:
            self.report_energy()
            self._server.close()
            await self._server.wait_closed()

    def offer(self, schedule: Schedule) -> None:
        """Send a schedule to the charger, unless it already holds the same limits, and acknowledge it."""
        self._schedule, self._acknowledgement_due = schedule, True
        if self._session is not None:
            self._session.wake.set()

    def report_energy(self, *, departed: bool = False) -> None:
        """Add the metered energy to the ledger, and subtract it from what the car needs. While the meter is
        not heard from, the plan goes on estimating the energy from the limits.
        """
        now = self._clock()
        self._energy.excess = self._energy.excess or self._supervisor.excess
        self._run(partial(self._energy.book, now, self._save_record))
        if self._session is not None and self._session.status is not None and not self._is_meter_silent():
            self._change_input(partial(self._energy.update_plan, self._adapter(), now, departed=departed))

    def _change_input(self, change: Callable[[], None]) -> None:
        def attempt() -> None:
            try:
                change()
            except InputError as error:
                self._on_problem("charger input", f"the input cannot follow the charger: {error}")
            else:
                self._on_problem("charger input", None)

        self._run(attempt)

    # Serving a connection

    def attach(self, connection: ChargerConnection) -> ChargerSession:
        """Begin a session. Pass its requests to ``handle_request``, and call ``attend`` every second."""
        if self._session is not None:  # a charger reconnects before the loss of its connection is noticed
            self._session.connection.abort()
        self._session = session = ChargerSession(connection)
        self._on_problem("charger login", None)
        wiring = self._settings.wiring.phases, self._settings.wiring.volts
        if connection.name != self._record.name:
            self._energy.book(self._clock(), lambda: None)
            self._use_record(ChargerRecord(name=connection.name))
        if wiring != self._record.wiring:
            self._record.wiring = wiring
            self._supervisor = ChargerSupervisor(self._settings.wiring, 0, self._ceiling)
        return session

    def detach(self, session: ChargerSession) -> None:
        """End a session."""
        if self._session is session:
            self._session = None
            self._report()

    async def _serve(self, name: str, socket: ServerConnection) -> None:
        session = self.attach(ChargerConnection(name, socket, self._clock))
        receiving = session.connection.receive(partial(self.handle_request, session), self._count_malformed)
        tasks = [asyncio.create_task(work) for work in (receiving, self._control(session))]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
            for error in await asyncio.gather(*tasks, return_exceptions=True):
                if isinstance(error, ConnectionClosed) or self._failed.done():
                    continue
                if isinstance(error, Exception):
                    self._failed.set_result(error)
            self.detach(session)

    async def _control(self, session: ChargerSession) -> None:
        await session.wait_for_boot()
        while True:
            session.wake.clear()
            await self.attend(session)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(1):
                    await session.wake.wait()

    async def attend(self, session: ChargerSession) -> None:
        """Send the requests that are due. A handler cannot, because the answer would wait behind it."""
        if not session.set_up:
            await self._set_up(session)
        self._follow_status(session)
        can_test = session.set_up and session.cleared and session.plugged_in
        await self._update_profile(session, can_test=can_test)
        if session.held is not None and not (session.cleared or self._supervisor.commissioned):
            await self._clear_other_profiles(session, session.held)
        if self._supervisor.must_stop and self._clock() >= session.stop_at:
            self._record.stopped, session.stop_at = True, self._clock() + self._supervisor.reaction_seconds
            await session.stop_transaction(self._record.transaction)
        if self._settings.autostart and not self._record.stopped:
            await session.start_transaction()
        await session.check_alive(self._clock())
        self._report()

    async def _set_up(self, session: ChargerSession) -> None:
        """Configure a charger that has connected or booted. It may have lost its profile, so that comes
        first. A charger may refuse any of the other requests; the commissioning test shows if that matters.
        """
        session.set_up, session.held, session.retry_at, session.unread = True, None, -math.inf, []
        await session.read_unit()
        if session.unit:
            self._record.in_watts = session.unit == "W"
        self._supervisor.announced_periods = (
            await session.read_count("ChargingScheduleMaxPeriods") or math.inf
        )
        self._supervisor.connectors = await session.read_count("NumberOfConnectors")
        await self._update_profile(session, can_test=False)
        # A transaction's own profile, left by another central system, would override ours.
        await session.connection.request("ClearChargingProfile", charging_profile_purpose="TxProfile")
        wanted = min(max(round(self._member.config.guard / 3), 1), _LONGEST_SAMPLE_SECONDS)
        self._supervisor.sample_seconds = await session.configure_meter(wanted)
        await session.trigger_missing_messages()

    async def _clear_other_profiles(self, session: ChargerSession, pause: profiles.Periods) -> None:
        """Remove the transaction profiles of an earlier controller, which win if their stack level is higher.
        While one connector's are cleared, the other connector holds ``pause``. An installer's
        ``ChargePointMaxProfile`` is never touched.
        """
        session.cleared, clear = True, partial(session.connection.request, "ClearChargingProfile")
        covered = await self._request_profile(session, pause, connector=1) == "Accepted"
        await clear(charging_profile_purpose="TxProfile")
        for connector in (0, 1) if covered else (1,):
            await clear(connector_id=connector, charging_profile_purpose="TxDefaultProfile")
            # This also restores the pause of a charger that ignores which connector is named.
            if not await self._send_profile(session, pause):
                session.cleared = False
                return
        session.wake.set()

    async def _update_profile(self, session: ChargerSession, *, can_test: bool) -> None:
        """Send the profile that the charger must hold, if it differs, and acknowledge the schedule."""
        supervisor, schedule, now = self._supervisor, self._schedule, self._clock()
        name, config, wiring = self._member.name, self._member.config, self._settings.wiring
        self._ceiling.guard = config.guard
        supervisor.needed_periods = count_future_steps(config.holding_of(name).turn, config.interval)
        to_power = partial(self._adapter().power_limit, name)
        allowed = profiles.convert_steps([(t, to_power(x) or 0.0) for t, x in schedule.steps], wiring, now)
        wanted = supervisor.choose_profile(allowed, now, can_test=can_test and session.held is not None)
        # Some chargers write every profile to flash memory, so an unchanged one is not sent again.
        differs = session.held is None or not profiles.agree_from(session.held, wanted, now)
        if differs and (now < session.retry_at or not await self._send_profile(session, wanted)):
            return
        trusted = supervisor is self._supervisor and supervisor.trusted
        if trusted and session.set_up and schedule is self._schedule and self._acknowledgement_due:
            self._acknowledgement_due = False
            self._acknowledge(schedule.id)

    async def _request_profile(
        self, session: ChargerSession, periods: profiles.Periods, connector: int = 0
    ) -> str | None:
        wiring, in_watts = self._settings.wiring, self._record.in_watts
        profile = profiles.build_profile(periods, wiring, in_watts=in_watts, connector=connector)
        return await session.connection.request(
            "SetChargingProfile", connector_id=connector, cs_charging_profiles=profile
        )

    async def _send_profile(self, session: ChargerSession, periods: profiles.Periods) -> bool:
        """Send a profile, and return whether the charger has accepted it."""
        supervisor, ceiling, stored = self._supervisor, self._ceiling, asyncio.Event()
        # After a crash, the register is compared with the stored limits, so they must include these.
        ceiling.note_sent(periods, self._clock())
        self._save_record(stored.set)
        await stored.wait()
        status = await self._request_profile(session, periods)
        if status is not None:
            ceiling.note_answer(status == "Accepted", self._clock())
        if status == "Accepted":
            session.held, session.fault = periods, None
            return True
        if status:
            supervisor.note_rejection()
        if status and session.held is None and not session.unit and not supervisor.tested_periods:
            self._record.in_watts = not self._record.in_watts
        session.held, session.retry_at = None, self._clock() + _RETRY_SECONDS
        session.fault = (
            f"it answered SetChargingProfile with {status}; it must support absolute default profiles"
            if status
            else "it does not answer SetChargingProfile"
        )
        return False

    # The charger's requests

    def handle_request(self, session: ChargerSession, action: str, payload: dict[str, Any]) -> None:
        """Take note of a request from the charger. The keys of its payload are in snake case."""
        now, supervisor = self._clock(), self._supervisor
        excess, clock_error = supervisor.excess, supervisor.clock_error
        connector = _read_integer(payload.get("connector_id"))
        if (transaction := _read_integer(payload.get("transaction_id"))) is not None:
            self._record.transaction = transaction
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
            self._count_malformed()
        if supervisor.excess and not excess:  # it does not hold what it has accepted
            session.held, session.cleared, session.stop_result = None, False, ""
            self._energy.excess = supervisor.excess
            self._run(partial(self._energy.book, now, self._save_record))
        elif supervisor.clock_error != clock_error:
            session.held = None
        self._report()
        session.wake.set()

    def _note_boot(self, session: ChargerSession, payload: dict[str, Any]) -> None:
        session.note_boot()
        product = " ".join(f"{payload.get(key, '')!a:.50}" for key in _PRODUCT_KEYS)
        if product != self._record.product:
            self._record.product = product
            self._supervisor = ChargerSupervisor(self._settings.wiring, 0, self._ceiling)

    def _note_status(
        self, session: ChargerSession, connector: int | None, payload: dict[str, Any], now: float
    ) -> None:
        session.highest_connector = max(session.highest_connector, connector or 0)
        if connector != 1:
            return
        record, status = self._record, str(payload.get("status"))[:20]
        session.note_status(status, readings.parse_timestamp(payload.get("timestamp")), now)
        if session.status == "Available" and record.car_present:
            record.car_present = False
            self.report_energy(departed=True)
        elif session.plugged_in and not record.car_present:
            record.car_present = True
            self._change_input(partial(self._claim.begin_visit, now, plugged_in=True))
        self._follow_status(session)

    def _follow_status(self, session: ChargerSession) -> None:
        supervisor, status, since, now = self._supervisor, session.status, session.status_since, self._clock()
        if "NumberOfConnectors" in session.unread:
            supervisor.connectors = max(supervisor.connectors, session.highest_connector)
        if status is None:
            return
        if supervisor.sample_seconds:
            supervisor.check_status(status, since, now)
        drawing = supervisor.drew_at > max(since, now - readings.longest_silence(self._sample_seconds))
        self._claim.observe(status, since, now, supervisor.reaction_seconds, drawing=drawing)
        if status == "Available" and now - since >= _UNPLUGGED_SECONDS:
            self._record.stopped = False

    def _note_meter_values(
        self, session: ChargerSession, connector: int | None, payload: dict[str, Any], now: float
    ) -> None:
        supervisor = self._supervisor
        supervisor.connectors = max(supervisor.connectors, connector or 0)
        # Connector 0 is the charger as a whole, whose meter may have a different register.
        session.connector_metered |= connector != 0
        if connector == 0 and session.connector_metered:
            return
        volts = self._settings.wiring.volts
        for reading in readings.parse_meter_values(payload.get("meter_value"), volts, now):
            if reading.register is None and reading.power is None:
                continue
            live, change = supervisor.check_time(reading, now), RegisterChange()
            if (connector or 0) <= 1:
                change = self._register.add_reading(reading, now, self._sample_seconds, live=live)
            supervisor.check_reading(reading, change, now, live=live)
            self._count(change, now)

    def _note_transaction(self, payload: dict[str, Any], now: float, *, starts: bool) -> None:
        if starts:  # the car may have been replaced while the agent was down
            self._change_input(partial(self._claim.begin_visit, now, plugged_in=False))
        else:
            self._record.transaction = None
        value = payload.get("meter_start", payload.get("meter_stop"))
        entry = {"timestamp": payload.get("timestamp"), "sampled_value": [{"value": value}]}
        [reading] = readings.parse_meter_values([entry], 0, now)
        self._count(
            self._register.add_transaction_value(reading, now, self._sample_seconds, starts=starts), now
        )

    def _count(self, change: RegisterChange, now: float) -> None:
        self._energy.add(change)
        if change.excess:
            self._supervisor.note_excess(change.excess, now)
        if change.doubt:
            self._doubt = change.doubt, now + self._member.config.interval

    @property
    def _sample_seconds(self) -> int:
        return self._supervisor.sample_seconds or _LONGEST_SAMPLE_SECONDS

    def _count_malformed(self) -> None:
        self._malformed += 1
        if self._malformed.bit_count() == 1:  # log ever more rarely
            _log.warning("%s: malformed messages from the charger: %d", self._member.name, self._malformed)

    # Reporting

    def _is_meter_silent(self) -> bool:
        session, now = self._session, self._clock()
        if session is None or session.status != "Charging":
            return False
        silence = now - max(self._register.arrived, session.status_since)
        return silence > readings.longest_silence(self._sample_seconds)

    def _report(self) -> None:
        """Publish the charger's problems, and store what is known about it."""
        session, supervisor = self._session, self._supervisor
        if session is None:
            self._on_problem("charger", "not connected")
        elif session.set_up and supervisor.sample_seconds:
            problem = (supervisor.trusted and session.fault) or supervisor.problem
            if supervisor.must_stop and session.stop_result:
                problem = f"{problem}. {session.stop_result}"
            elif problem and self._record.stopped and not supervisor.excess:
                problem = f"{problem}. Its transaction was stopped; unplug the car before you try again"
            self._on_problem("charger", problem)
            unread = f"cannot be read: {', '.join(session.unread)}. Check that it has only one connector"
            unread = unread if "NumberOfConnectors" in session.unread else unread.partition(". ")[0]
            self._on_problem("charger settings", unread if session.unread else None)
        doubt = self._record.register_fault or (self._doubt[0] if self._clock() < self._doubt[1] else None)
        silent = "it is charging, but reports no energy register" if self._is_meter_silent() else None
        self._on_problem("charger meter", silent or (doubt and f"{doubt}; the energy is marked as doubtful"))
        was_trusted, self._was_trusted = self._was_trusted, supervisor.trusted
        if was_trusted and not supervisor.trusted:
            self._run(self._member.withdraw_acknowledgement)
        if supervisor.tested_periods > self._record.periods:
            _log.info("%s: the charger has passed the commissioning test", self._member.name)
        self._record.periods = supervisor.tested_periods
        self._save_record()

    def _save_record(self, done: Callable[[], object] = lambda: None) -> None:
        """Write the record if it has changed, and then call ``done``, even after a failure."""
        path, content = self._settings.folder / RECORD_FILE, self._record.encode()

        def finish(error: BaseException | None) -> None:
            self._on_problem("charger record", None if error is None else f"cannot be written: {error}")
            done()

        if content == self._saved:
            done()
        else:
            self._saved = content
            self._submit(partial(write_file_atomically, path, content), finish)


def _read_integer(value: object) -> int | None:
    """Return a number that a charger has sent, perhaps as text, or None if it is no integer."""
    return int(text) if re.fullmatch(r"-?[0-9]{1,18}", text := str(value).strip()) else None
