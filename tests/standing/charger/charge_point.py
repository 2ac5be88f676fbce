"""A small OCPP 1.6J charge point with a car that draws whatever it is offered.

The ``ocpp`` package validates every message in both directions against the official schemas. The charge point
evaluates profiles by itself, pauses below 6 A, and misbehaves as its attributes say.
"""

import asyncio
import base64
import contextlib
import time
from dataclasses import dataclass, field
from datetime import UTC, datetime

from ocpp.routing import on
from ocpp.v16 import ChargePoint, call, call_result
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed

PASSWORD = "0123456789abcdef0123"
REGISTER, POWER, CURRENT = "Energy.Active.Import.Register", "Power.Active.Import", "Current.Import"


def open_socket(port, name="box", password=PASSWORD, subprotocols=("ocpp1.6",)):
    secret = password if isinstance(password, bytes | None) else password.encode()
    login = secret and {"Authorization": f"Basic {base64.b64encode(name.encode() + b':' + secret).decode()}"}
    url = f"ws://127.0.0.1:{port}/ocpp/{name}"
    return connect(url, subprotocols=subprotocols, additional_headers=login, proxy=None)


@dataclass
class Charger:
    """The charger's hardware and memory, which outlast its connections."""

    clock: object = time.time
    phases: int = 3
    firmware: str = "1.0"
    settings: dict = field(default_factory=lambda: {"MeterValueSampleInterval": "60"})
    measurands: tuple = (REGISTER, POWER, CURRENT)
    unit: str = "A"  # it rejects profiles in the other unit
    accepts_periods: int = 1000  # it rejects longer profiles
    keeps_periods: int = 1000  # it silently drops further periods
    profile_delay: float = 0  # it follows its profile this many seconds late
    clock_error: float = 0
    obeys: bool = True
    stops: bool = False  # whether it follows a remote stop
    foreign_profile: bool = False  # a transaction's profile overrides the default one
    # Further profiles, as (purpose, connector, stack level) -> amperes. They last until they are cleared.
    others: dict = field(default_factory=dict)
    offers: list = field(default_factory=list)  # the current after each request
    clears_all_connectors: bool = False
    register_factor: float = 1
    location: str | None = None  # of all meter values
    car_draws: bool = True
    register: float = 1234.0
    plugged: bool = False
    transaction: int | None = None
    profile: list | None = None
    requests: list = field(default_factory=list)
    metered_until: float | None = None
    point: object = None

    def amperes(self, now=None):
        """Return the current that is offered to a car."""
        now = (self.clock() if now is None else now) + self.clock_error - self.profile_delay
        begun = [limit for start, limit in self.profile or () if start <= now]
        defaults = {key[1:]: x for key, x in self.others.items() if key[0] == "TxDefaultProfile"}
        limit = defaults[max(defaults)] if defaults else begun[-1] if begun else 16
        limit = self.others.get(("TxProfile", 1, 0), limit)
        limit = min(limit, 16) if self.obeys and not self.foreign_profile else 16
        return limit if limit >= 6 else 0

    def power(self, now=None):
        return self.amperes(now) * self.phases * 0.23 if self.plugged and self.car_draws else 0

    def run_meter(self):
        now, start = self.clock(), self.metered_until or self.clock()
        while start < now:
            end = min(start // 1 + 1, now)
            self.register += self.power(start) * (end - start) / 3600
            start = end
        self.metered_until = now

    def timestamp(self):
        return datetime.fromtimestamp(self.clock() + self.clock_error, UTC).isoformat()

    @contextlib.asynccontextmanager
    async def connected(self, port, *, boot=True, name="box", password=PASSWORD):
        async with open_socket(port, name, password) as socket:
            self.point = Connection(name, socket, self)
            reading = asyncio.create_task(self.point.start())
            try:
                if boot:
                    await self.send_boot()
                    await self.send_status()
                yield self
            finally:
                for task in (reading, *self.point.tasks):
                    task.cancel()
                    with contextlib.suppress(asyncio.CancelledError, ConnectionClosed):
                        await task

    async def send(self, message):
        return await self.point.call(message, suppress=False)

    async def send_boot(self):
        await self.send(call.BootNotification("Model", "Vendor", firmware_version=self.firmware))

    async def send_status(self, status=None):
        usual = ("Charging" if self.power() else "SuspendedEVSE") if self.plugged else "Available"
        status = status or usual
        await self.send(call.StatusNotification(1, "NoError", status, self.timestamp()))

    async def plug_in(self):
        self.run_meter()
        await self.send(call.StatusNotification(1, "NoError", "Preparing", self.timestamp()))
        await self.send(call.Authorize("card"))
        start = call.StartTransaction(1, "card", int(1000 * self.register), self.timestamp())
        self.transaction = (await self.send(start)).transaction_id
        self.plugged = True
        await self.send_status()

    async def unplug(self):
        self.run_meter()
        self.plugged = False
        await self.send(call.StopTransaction(int(1000 * self.register), self.timestamp(), 1))
        await self.send_status()

    async def send_meter_values(self):
        self.run_meter()
        current = self.power() / self.phases / 0.23
        samples = [
            {"measurand": REGISTER, "value": str(int(1000 * self.register_factor * self.register))},
            {"measurand": POWER, "value": f"{self.power():.3f}", "unit": "kW"},
            *(
                {"measurand": CURRENT, "value": f" {current:.1f}", "phase": f"L{k + 1}"}
                for k in range(self.phases)
            ),
        ]
        wanted = self.settings.get("MeterValuesSampledData", REGISTER).split(",")
        samples = [sample for sample in samples if sample["measurand"] in wanted]
        if self.location:
            samples = [sample | {"location": self.location} for sample in samples]
        await self.send(call.MeterValues(1, [{"timestamp": self.timestamp(), "sampled_value": samples}]))


class Connection(ChargePoint):
    def __init__(self, name, socket, charger):
        super().__init__(name, socket)
        self.charger, self.socket, self.tasks = charger, socket, []

    async def _handle_call(self, message):
        await super()._handle_call(message)
        self.charger.requests.append(message.action)
        self.charger.offers.append(self.charger.amperes())

    @on("SetChargingProfile")
    def set_profile(self, connector_id, cs_charging_profiles):
        charger, profile = self.charger, cs_charging_profiles
        schedule = profile["charging_schedule"]
        periods = schedule["charging_schedule_period"]
        offsets = [period["start_period"] for period in periods]
        if connector_id == 1 and schedule["charging_rate_unit"] == charger.unit:
            key = profile["charging_profile_purpose"], 1, profile["stack_level"]
            charger.others[key] = float(periods[0]["limit"])
            return call_result.SetChargingProfile("Accepted")
        kind = connector_id, profile["stack_level"], profile["charging_profile_kind"]
        if (
            (*kind, schedule["charging_rate_unit"], offsets[0]) != (0, 0, "Absolute", charger.unit, 0)
            or offsets != sorted(set(offsets))
            or len(periods) > charger.accepts_periods
        ):
            return call_result.SetChargingProfile("Rejected")
        charger.run_meter()
        start = datetime.fromisoformat(schedule["start_schedule"]).timestamp()
        scale = 1 if charger.unit == "A" else 230 * charger.phases
        charger.profile = [
            (start + period["start_period"], float(period["limit"]) / scale)
            for period in periods[: charger.keeps_periods]
        ]
        return call_result.SetChargingProfile("Accepted")

    @on("ClearChargingProfile")
    def clear_profile(self, charging_profile_purpose=None, connector_id=None):
        def matches(purpose, connector, level=0):
            return charging_profile_purpose in (None, purpose) and (
                charger.clears_all_connectors or connector_id in (None, connector)
            )

        charger = self.charger
        charger.profile = None if matches("TxDefaultProfile", 0) else charger.profile
        charger.foreign_profile &= not matches("TxProfile", 1)
        charger.others = {key: amperes for key, amperes in charger.others.items() if not matches(*key)}
        return call_result.ClearChargingProfile("Accepted")

    @on("GetConfiguration")
    def get_configuration(self, key):
        settings = self.charger.settings
        known = [
            {"key": name, "readonly": False, "value": settings[name]} for name in key if name in settings
        ]
        return call_result.GetConfiguration(known, [name for name in key if name not in settings])

    @on("ChangeConfiguration")
    def change_configuration(self, key, value):
        if key == "MeterValuesSampledData" and not set(value.split(",")) <= set(self.charger.measurands):
            return call_result.ChangeConfiguration("Rejected")
        self.charger.settings[key] = value
        return call_result.ChangeConfiguration("Accepted")

    @on("TriggerMessage")
    def trigger(self, requested_message, **_):
        charger = self.charger
        senders = {"BootNotification": charger.send_boot, "MeterValues": charger.send_meter_values}
        self.tasks.append(asyncio.create_task(senders.get(requested_message, charger.send_status)()))
        return call_result.TriggerMessage("Accepted")

    @on("RemoteStopTransaction")
    def remote_stop(self, transaction_id):
        self.charger.run_meter()
        self.charger.car_draws &= not (self.charger.stops and transaction_id == self.charger.transaction)
        return call_result.RemoteStopTransaction("Accepted")

    @on("RemoteStartTransaction")
    def remote_start(self, **_):
        return call_result.RemoteStartTransaction("Accepted")
