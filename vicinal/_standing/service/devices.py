"""Pass schedules of usage limits to an owner's devices, and collect the devices' acknowledgements."""

import asyncio
import inspect
from collections.abc import Callable
from typing import TYPE_CHECKING

from vicinal._standing.service.owner_messages import parse_acknowledgement

if TYPE_CHECKING:
    from vicinal._standing.member.schedule import Schedule


class AttachedDevices:
    """The devices that must obey a member's usage limits. One device can be attached through a Python
    callback, one over MQTT and one over OCPP; all are optional.

    Args:
        callback: the owner's ``on_schedule``, or None. Returning acknowledges the schedule.
        over_mqtt: whether a device is known to acknowledge schedules over MQTT.
        timeout: the seconds after which an asynchronous callback is cancelled.
        acknowledge: called with a schedule's id once every attached device has acknowledged it.
        on_problem: called with a subject and a description, or with None once the problem is over.
        on_found: called if a device acknowledges over MQTT that was not known. It is attached from then on.
        over_ocpp: whether a charger is attached, whose link calls ``acknowledge_charger``.
    """

    def __init__(
        self,
        callback: Callable[[Schedule], object] | None,
        over_mqtt: bool,
        timeout: float,
        acknowledge: Callable[[str], None],
        on_problem: Callable[[str, str | None], None],
        *,
        on_found: Callable[[], None],
        over_ocpp: bool = False,
    ) -> None:
        self._callback, self._timeout = callback, timeout
        self._acknowledge, self._on_problem, self._on_found = acknowledge, on_problem, on_found
        attached = {"callback": callback is not None, "mqtt": over_mqtt, "ocpp": over_ocpp}
        # The id of the schedule that each attached device acknowledged last.
        self._latest_ids: dict[str, str | None] = {device: None for device in attached if attached[device]}
        self._waiting: asyncio.Queue[Schedule] = asyncio.Queue(1)

    @property
    def attached(self) -> bool:
        """Whether any device is attached, in which case the agent must wait for its acknowledgements."""
        return bool(self._latest_ids)

    def queue_schedule(self, schedule: Schedule) -> None:
        """Queue a schedule for the callback, replacing one that is still waiting."""
        if self._waiting.full():
            self._waiting.get_nowait()
        self._waiting.put_nowait(schedule)

    def receive_acknowledgement(self, payload: bytes) -> None:
        """Handle an acknowledgement that arrived over MQTT."""
        try:
            schedule_id = parse_acknowledgement(payload)
        except ValueError as error:
            self._on_problem("schedule/ack", str(error))
        else:
            self._on_problem("schedule/ack", None)
            if "mqtt" not in self._latest_ids:
                self._on_found()
            self._record_acknowledgement("mqtt", schedule_id)

    def acknowledge_charger(self, schedule_id: str) -> None:
        """Record that the charger holds the schedule with this id."""
        self._record_acknowledgement("ocpp", schedule_id)

    async def deliver_schedules(self) -> None:
        """Pass queued schedules to the callback, one at a time, until cancelled."""
        while self._callback is not None:
            schedule = await self._waiting.get()
            if schedule.id == self._latest_ids["callback"] or await self._invoke_callback(
                self._callback, schedule
            ):
                self._record_acknowledgement("callback", schedule.id)

    async def _invoke_callback(self, callback: Callable[[Schedule], object], schedule: Schedule) -> bool:
        """Pass a schedule to the owner's callback, and return whether the call succeeded. After a failure,
        the member offers the schedule again.
        """
        self._latest_ids["callback"] = problem = None
        limit = asyncio.timeout(self._timeout)
        try:
            async with limit:
                if inspect.isawaitable(result := callback(schedule)):
                    await result
        except Exception as error:
            problem = f"did not return in {self._timeout:g} s" if limit.expired() else f"raised {error!r}"
        self._on_problem("on_schedule", problem)
        return problem is None

    def _record_acknowledgement(self, device: str, schedule_id: str) -> None:
        self._latest_ids[device] = schedule_id
        if all(latest_id == schedule_id for latest_id in self._latest_ids.values()):
            self._acknowledge(schedule_id)
