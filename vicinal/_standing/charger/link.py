"""Keep one charger within a member's schedule over OCPP 1.6J, and report what its meter counts."""

import asyncio
import contextlib
import logging
import math
import time
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from websockets.exceptions import ConnectionClosed

from vicinal._standing.charger import profiles
from vicinal._standing.charger.connection import ChargerConnection
from vicinal._standing.charger.monitor import LONGEST_SAMPLE_SECONDS, ChargerMonitor
from vicinal._standing.charger.server import start_server
from vicinal._standing.charger.session import ChargerSession
from vicinal._standing.member.limits import count_future_steps
from vicinal.errors import UserError

if TYPE_CHECKING:
    from websockets.asyncio.server import Server, ServerConnection

    from vicinal._standing.adapters.base import StandingAdapter
    from vicinal._standing.charger.settings import ChargerSettings
    from vicinal._standing.member.member import Member
    from vicinal._standing.member.schedule import Schedule

_log = logging.getLogger("vicinal.agent")
# Seconds before a profile that the charger did not accept is sent again.
_RETRY_SECONDS = 2.0
# An idle charger keeps a low limit for this many seconds. If the agent fails, a car may wait that long.
_IDLE_SECONDS = 7200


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
        self._settings = settings
        self._member = member
        self._adapter = adapter
        self._acknowledge = acknowledge
        self._on_problem = on_problem
        self._clock = clock
        if adapter().power_limit(member.name, member.reserved) is None:
            raise UserError("--ocpp: the network shares several goods; expected one capacity, in kW")
        self.monitor = ChargerMonitor(settings, member, adapter, run, submit, on_problem, clock)
        self._schedule = member.schedule
        self._acknowledgement_due = True
        self._server: Server | None = None
        self._failed: asyncio.Future[Exception] = asyncio.get_running_loop().create_future()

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
        self.monitor.report()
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
        self._schedule = schedule
        self._acknowledgement_due = True
        if self._session is not None:
            self._session.wake.set()

    def report_energy(self) -> None:
        """Add the metered energy to the ledger and to the plan."""
        self.monitor.report_energy()

    # Serving a connection

    @property
    def _session(self) -> ChargerSession | None:
        return self.monitor.session

    def attach(self, connection: ChargerConnection) -> ChargerSession:
        """Begin a session. Pass its requests to ``monitor``, and call ``attend`` every second."""
        if self._session is not None:  # a charger reconnects before the loss of its connection is noticed
            self._session.connection.abort()
        self.monitor.begin_session(session := ChargerSession(connection))
        self._on_problem("charger login", None)
        return session

    def detach(self, session: ChargerSession) -> None:
        """End a session."""
        if self._session is session:
            self.monitor.session = None
            self.monitor.report()

    async def _serve(self, name: str, socket: ServerConnection) -> None:
        session = self.attach(ChargerConnection(name, socket, self._clock))
        receiving = session.connection.receive(
            partial(self.monitor.handle_request, session), self.monitor.count_malformed
        )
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
        if self.monitor.lacks_outlet_values:  # some chargers send none by themselves in a pause
            await session.trigger_meter_values_once()
        self.monitor.follow_status(session)
        can_test = session.set_up and session.cleared and session.plugged_in
        await self._update_profile(session, can_test=can_test)
        if session.accepted_periods is not None and not (
            session.cleared or self.monitor.supervisor.commissioned
        ):
            await self._clear_other_profiles(session, session.accepted_periods)
        if self.monitor.supervisor.must_stop and self._clock() >= session.stop_at:
            self.monitor.record.stopped = True
            session.stop_at = self._clock() + self.monitor.supervisor.reaction_seconds
            await session.stop_transaction(self.monitor.record.transaction)
        if self._settings.autostart and not self.monitor.record.stopped:
            await session.start_transaction()
        await session.check_alive(self._clock())
        self.monitor.report()

    async def _set_up(self, session: ChargerSession) -> None:
        """Configure a charger that has connected or booted. It may have lost its profile, so that comes
        first. A charger may refuse any of the other requests; the commissioning test shows if that matters.
        """
        session.set_up = True
        session.accepted_periods = None
        session.retry_at = -math.inf
        session.unread = []
        await session.read_unit()
        if session.unit:
            self.monitor.record.in_watts = session.unit == "W"
        self.monitor.supervisor.announced_periods = (
            await session.read_count("ChargingScheduleMaxPeriods") or math.inf
        )
        self.monitor.supervisor.connectors = await session.read_count("NumberOfConnectors")
        if self.monitor.supervisor.commissioned:  # see what it draws before a new profile corrects it
            await session.trigger_meter_values()
        await self._update_profile(session, can_test=False)
        # A transaction's own profile, left by another central system, would override ours.
        await session.connection.request("ClearChargingProfile", charging_profile_purpose="TxProfile")
        wanted = min(max(round(self._member.config.guard / 3), 1), LONGEST_SAMPLE_SECONDS)
        self.monitor.supervisor.sample_seconds = await session.configure_meter(wanted)
        await session.trigger_missing_messages()

    async def _clear_other_profiles(self, session: ChargerSession, pause: profiles.Periods) -> None:
        """Remove the transaction profiles of an earlier controller, which win if their stack level is higher.
        While one connector's are cleared, the other connector holds ``pause``. An installer's
        ``ChargePointMaxProfile`` is never touched.
        """
        session.cleared = True
        clear = partial(session.connection.request, "ClearChargingProfile")
        covered = await self._request_profile(session, pause, connector=1) == "Accepted"
        await clear(charging_profile_purpose="TxProfile")
        # A charger that ignores which connector is named loses both, so pause its transaction too.
        await self._request_profile(session, pause, connector=1, purpose="TxProfile")
        for connector in (0, 1) if covered else (1,):
            await clear(connector_id=connector, charging_profile_purpose="TxDefaultProfile")
            if not await self._send_profile(session, pause):
                session.cleared = False
                return
        await clear(charging_profile_purpose="TxProfile")
        session.wake.set()

    async def _update_profile(self, session: ChargerSession, *, can_test: bool) -> None:
        """Send the profile that the charger must hold, if it differs, and acknowledge the schedule."""
        supervisor = self.monitor.supervisor
        schedule = self._schedule
        now = self._clock()
        name = self._member.name
        config = self._member.config
        wiring = self._settings.wiring
        self.monitor.ceiling.guard = config.guard
        supervisor.needed_periods = count_future_steps(config.holding_of(name).turn, config.interval)
        to_power = partial(self._adapter().power_limit, name)
        allowed = profiles.convert_steps([(t, to_power(x) or 0.0) for t, x in schedule.steps], wiring, now)
        # Some chargers write every profile to flash memory, so one that changes nothing is not sent. Without
        # a car that would charge, the profile may therefore stay below the schedule for a while.
        limits = allowed
        exact_from = now
        idle = session.status == "Available" or (self.monitor.record.resting and not allowed[0][1])
        if idle and supervisor.commissioned:
            exact_from = end = math.floor(now) + _IDLE_SECONDS
            limits = profiles.flatten_until(allowed, end)
        if not supervisor.commissioned:
            supervisor.min_power = self.monitor.read_min_power()
        wanted = supervisor.choose_profile(
            limits, now, can_test=can_test and session.accepted_periods is not None
        )
        accepted = session.accepted_periods
        suffices = (
            accepted
            and profiles.stays_within(accepted, allowed, now)
            and profiles.agree_from(accepted, wanted, exact_from)
        )
        if not suffices and (now < session.retry_at or not await self._send_profile(session, wanted)):
            return
        trusted = supervisor is self.monitor.supervisor and supervisor.trusted
        if trusted and session.set_up and schedule is self._schedule and self._acknowledgement_due:
            self._acknowledgement_due = False
            self._acknowledge(schedule.id)

    async def _request_profile(
        self, session: ChargerSession, periods: profiles.Periods, connector: int = 0, purpose: str = ""
    ) -> str | None:
        record = self.monitor.record
        profile = profiles.build_profile(
            periods, self._settings.wiring, in_watts=record.in_watts, number=connector + bool(purpose)
        )
        if purpose:
            profile["charging_profile_purpose"] = purpose
            profile |= {} if record.transaction is None else {"transaction_id": record.transaction}
        return await session.connection.request(
            "SetChargingProfile", connector_id=connector, cs_charging_profiles=profile
        )

    async def _send_profile(self, session: ChargerSession, periods: profiles.Periods) -> bool:
        """Send a profile, and return whether the charger has accepted it."""
        supervisor = self.monitor.supervisor
        ceiling = self.monitor.ceiling
        stored = asyncio.Event()
        # After a crash, the register is compared with the stored limits, so they must include these.
        ceiling.note_sent(periods, self._clock())
        self.monitor.save_record(stored.set)
        await stored.wait()
        status = await self._request_profile(session, periods)
        if status is not None:
            ceiling.note_answer(status == "Accepted", self._clock())
        if status == "Accepted":
            session.accepted_periods = periods
            session.fault = None
            return True
        if status:
            supervisor.note_rejection()
        if status and session.accepted_periods is None and not session.unit and not supervisor.tested_periods:
            self.monitor.record.in_watts = not self.monitor.record.in_watts
        session.accepted_periods = None
        session.retry_at = self._clock() + _RETRY_SECONDS
        session.fault = (
            f"it answered SetChargingProfile with {status}; it must support absolute default profiles"
            if status
            else "it does not answer SetChargingProfile"
        )
        return False
