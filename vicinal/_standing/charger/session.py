"""The state of a charger during one connection, and the requests that configure it.

Chargers differ, so the agent asks for little. It uses stack level 0, and sends neither ``ChangeAvailability``
nor ``GetCompositeSchedule``. It sends watts if the charger announces that unit, or if it announces none and
rejects amperes. It triggers boot and status messages that do not come, asks for the current of each phase if
there is no power, and ignores a status that a newer one has overtaken.
"""

import asyncio
import contextlib
import math
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from vicinal._standing.charger.readings import CURRENT, POWER, REGISTER

if TYPE_CHECKING:
    from vicinal._standing.charger.connection import ChargerConnection
    from vicinal._standing.charger.profiles import Periods

PLUGGED_IN = ("Preparing", "Charging", "SuspendedEV", "SuspendedEVSE")
# Chargers reject a list with a measurand that they lack, so these lists are tried in order.
_MEASURANDS = ((REGISTER, POWER), (REGISTER, CURRENT), (POWER,))
# Seconds to wait for a new connection's BootNotification. A charger that only reconnects sends none.
_BOOT_SECONDS = 2.0
# After this many seconds without a message, which is more than a heartbeat, the charger is asked for one.
_QUIET_SECONDS = 90.0


@dataclass
class ChargerSession:
    """What the agent knows about the charger since it connected.

    Attributes:
        wake: is set when the charger or the member has news.
        set_up: whether the charger has been configured since it connected or booted.
        unit: "A" or "W", if the charger has announced in which it takes limits.
        accepted_periods: the periods that it has accepted since then, or None if that is in doubt.
        fault: why it does not hold the profile that it should.
        retry_at: the Unix time before which no profile is sent after a failure.
        status: the status of its connector.
        status_since: the Unix time at which that status arrived.
        connector_metered: whether it sends meter values for its connector, and not only for itself.
        cleared: whether other controllers' profiles have been removed since it connected or misbehaved.
        unread: the settings that it has not reported.
        highest_connector: the highest connector for which it has sent a status.
        stop_at: the Unix time before which it is not asked again to stop its transaction.
        stop_result: what came of the latest such request.
    """

    connection: ChargerConnection
    wake: asyncio.Event = field(default_factory=asyncio.Event)
    booted: bool = False
    set_up: bool = False
    unit: str | None = None
    accepted_periods: Periods | None = None
    fault: str | None = None
    retry_at: float = -math.inf
    status: str | None = None
    status_since: float = 0.0
    connector_metered: bool = False
    cleared: bool = False
    unread: list[str] = field(default_factory=list)
    highest_connector: int = 0
    stop_at: float = -math.inf
    stop_result: str = ""
    _status_sent: float = -math.inf
    _start_requested: bool = False
    _meter_values_requested: bool = False

    @property
    def plugged_in(self) -> bool:
        """Whether a car is connected that may want to charge."""
        return self.status in PLUGGED_IN

    def note_boot(self) -> None:
        """Record a BootNotification. The charger's clock may have been reset."""
        self.booted = True
        self.set_up = False
        self._status_sent = -math.inf

    def note_status(self, status: str, sent: float | None, now: float) -> None:
        """Record the connector's status, unless one that was sent later has overtaken it."""
        if sent is not None:
            if sent < self._status_sent:
                return
            self._status_sent = min(sent, now)
        if status != self.status:
            self.status = status
            self.status_since = now
            self._start_requested = False

    async def wait_for_boot(self) -> None:
        """Wait briefly, because a charger that has yet to announce its boot may ignore requests."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_BOOT_SECONDS):
                while not self.booted and self.status is None:
                    self.wake.clear()
                    await self.wake.wait()

    async def read_unit(self) -> None:
        """Ask in which unit the charger takes limits."""
        text = await self.connection.read_setting(key := "ChargingScheduleAllowedChargingRateUnit")
        units = {unit.strip() for unit in text.lower().split(",")}
        self.unit = "A" if units & {"current", "a"} else "W" if units & {"power", "w"} else None
        self.unread += [] if self.unit else [key]

    async def read_count(self, key: str) -> int:
        """Return the value of a numeric setting, or 0 if the charger does not report it."""
        text = await self.connection.read_setting(key)
        if text.isascii() and text.isdigit() and len(text) < 10:
            return int(text)
        self.unread.append(key)
        return 0

    async def configure_meter(self, seconds: int) -> int:
        """Ask for energy and power every ``seconds``, and return the interval that the charger uses."""
        change = partial(self.connection.request, "ChangeConfiguration")
        for measurands in _MEASURANDS:
            if await change(key="MeterValuesSampledData", value=",".join(measurands)) == "Accepted":
                break
        if await change(key="MeterValueSampleInterval", value=str(seconds)) == "Accepted":
            return seconds
        return await self.read_count("MeterValueSampleInterval") or seconds

    async def trigger_missing_messages(self) -> None:
        """Ask for the boot and status messages if the charger has not sent them by itself."""
        trigger = partial(self.connection.request, "TriggerMessage")
        if not self.booted:
            await trigger(requested_message="BootNotification")
        if self.status is None:
            await trigger(requested_message="StatusNotification", connector_id=1)

    async def trigger_meter_values(self) -> None:
        """Ask for the connector's present meter values."""
        self._meter_values_requested = True
        await self.connection.request("TriggerMessage", requested_message="MeterValues", connector_id=1)

    async def trigger_meter_values_once(self) -> None:
        """Do the same, unless this session has already asked. After an outage, two answers in a row would
        confirm the register's jump before the stored values can explain it.
        """
        if not self._meter_values_requested:
            await self.trigger_meter_values()

    async def check_alive(self, now: float) -> None:
        """Drop the connection if the charger has been quiet for long, and does not answer a request."""
        if now - (heard_at := self.connection.heard_at) > _QUIET_SECONDS:
            await self.connection.read_setting("HeartbeatInterval")
            if self.connection.heard_at == heard_at:
                self.connection.abort()

    async def stop_transaction(self, transaction: int | None) -> None:
        """Ask the charger to stop a transaction, and describe the outcome in ``stop_result``."""
        if transaction is None:
            self.stop_result = "It has named no transaction that could be stopped, so unplug the car"
            return
        status = await self.connection.request("RemoteStopTransaction", transaction_id=transaction)
        self.stop_result = (
            "It was told to stop the transaction; unplug the car if it goes on"
            if status == "Accepted"
            else f"It did not stop the transaction ({status or 'no answer'}), so unplug the car"
        )

    async def start_transaction(self) -> None:
        """Ask the charger once to start a transaction, if a car is waiting for one."""
        if self.status == "Preparing" and not self._start_requested:
            self._start_requested = True
            await self.connection.request("RemoteStartTransaction", id_tag="vicinal", connector_id=1)
