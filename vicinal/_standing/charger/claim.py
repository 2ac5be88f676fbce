"""Make a member's claim follow the car at its charger.

The metered energy is subtracted from the request. A car that is unplugged, or whose transaction has ended,
claims and pays nothing from the next decision on. So does one that declines the power that it is offered, as
when it is full. It regains its claim when it asks for power again, or when its owner requests more. Many
chargers cannot see that at 0 A, so the agent claims 6 A for one interval each hour (or every 12 intervals, if
that is sooner), provided that the last price was 0.

If the network has a ``price_cap``, ``min_power`` is raised to 6 A on the charger's phases.
"""

import logging
import math
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal._standing.charger.profiles import MIN_AMPERES
from vicinal._standing.charger.session import PLUGGED_IN
from vicinal._standing.files.usual_request import USUAL_REQUEST_KEY

if TYPE_CHECKING:
    from vicinal._standing.adapters.base import StandingAdapter
    from vicinal._standing.charger.ceiling import CurrentCeiling
    from vicinal._standing.charger.profiles import Wiring
    from vicinal._standing.charger.record import ChargerRecord
    from vicinal._standing.member.member import Member

_log = logging.getLogger("vicinal.agent")
# At 0 A, many chargers cannot tell whether a car wants power. A resting car is offered some after this
# many seconds.
_OFFER_SECONDS = 3600.0
# The offer comes after this many intervals instead, if that is sooner.
_OFFER_INTERVALS = 12


class CarClaim:
    """The corrections that the charger's wiring and status make to a vehicle's input. They apply to one
    decision at a time, so the owner's request is still there when the car wakes up.

    Args:
        record: holds the status across restarts.
        adapter: returns the adapter of the current network file.
        on_problem: is called with a description of a mismatch between input and charger, or with None.
    """

    def __init__(
        self,
        member: Member,
        record: ChargerRecord,
        ceiling: CurrentCeiling,
        wiring: Wiring,
        adapter: Callable[[], StandingAdapter],
        on_problem: Callable[[str | None], object],
    ) -> None:
        self._member = member
        self._record = record
        self._ceiling = ceiling
        self._wiring = wiring
        self._adapter = adapter
        self._on_problem = on_problem
        self._requested = math.inf
        self._offer_at = math.inf

    def observe(self, status: str, since: float, now: float, delay: float, *, drawing: bool) -> None:
        """Follow the status, which the charger has had from the Unix time ``since`` on.

        A car rests once it has declined power for ``delay`` seconds. ``SuspendedEV`` alone does not show
        that, because some chargers also report it at 0 A.
        """
        record = self._record
        # A change to SuspendedEVSE that no falling limit explains means that the car asks for power.
        asks = (record.status, status) == ("SuspendedEV", "SuspendedEVSE") and not any(
            self._ceiling.list_amperes(now - delay, now)
        )
        record.status = "Charging" if drawing else status
        if asks or record.status not in ("SuspendedEV", "SuspendedEVSE"):
            record.resting = False
            self._offer_at = math.inf
        elif status == "SuspendedEV" and now - since >= delay and self._ceiling.has_offered(now - delay, now):
            if not record.resting:
                _log.info("%s: the car takes no power, so its claim is released", self._member.name)
            record.resting = True

    def begin_visit(self, now: float, *, plugged_in: bool) -> None:
        """Start the owner's usual request, unless another one is open.

        Args:
            plugged_in: whether the car is known to have just arrived. Otherwise the previous request must
                have reached its departure.
        Raises:
            InputError: if the current input is not valid under a changed network file.
        """
        member = self._member
        update = member.input_update.in_force_at(now)
        checked: Mapping[str, Any] = member.check_input(update.values)
        usual = checked.get(USUAL_REQUEST_KEY)
        request = self._adapter().describe_charging(checked)
        if usual is None or request is None or self._record.stopped:
            return
        if now < checked["times"].get("depart", now) and (request.energy or not plugged_in):
            return
        keys = {"energy": usual.energy, "depart": usual.next_departure(now), "measured": now}
        member.set_input(
            {**update.values, **keys, **({"arrive": now} if "arrive" in checked["times"] else {})}
        )
        _log.info("%s: a car is plugged in, so %s applies", member.name, USUAL_REQUEST_KEY)

    def adjust_input(self, values: Mapping[str, Any], start: float) -> Mapping[str, Any]:
        """Return the input's overrides for the decision that applies from the Unix time ``start``."""
        adapter = self._adapter()
        record = self._record
        request = adapter.describe_charging(self._member.check_input(values))
        if request is None:
            return values
        if request.energy > self._requested:  # the owner asks for more
            record.resting = False
        self._requested = request.energy
        lowest_power = self._wiring.to_kilowatts(MIN_AMPERES)
        self._report_mismatch(request.power, lowest_power, wanted=request.energy > 0)
        keys = {"power": max(request.power, lowest_power)} if request.power else {}
        if keys and adapter.price_cap is not None:
            keys["min_power"] = max(request.min_power, lowest_power)
        interval = self._member.config.interval
        if record.resting:
            is_open = bool(keys) and request.energy > 0 and start + interval <= request.depart
            if is_open and self._is_offer_due(start):
                power = 1.01 * keys.get("min_power", lowest_power)  # limits are rounded down
                keys |= {"power": power, "energy": power * interval / 3600, "measured": start}
                return {**values, **keys, "depart": start + 1.5 * interval}
            keys["energy"] = 0.0
        elif record.status not in (None, *PLUGGED_IN) and request.arrive < start + interval:
            keys["energy"] = 0.0
        return {**values, **keys}

    def _is_offer_due(self, start: float) -> bool:
        """Return whether to offer power to a resting car. That happens only while power costs nothing."""
        following = start + min(_OFFER_SECONDS, _OFFER_INTERVALS * self._member.config.interval)
        self._offer_at = min(self._offer_at, following)
        last = self._member.ledger.latest() if start >= self._offer_at else []
        if not last or last[0].status != "confirmed" or any(last[0].price):
            return False
        self._offer_at = following
        return True

    def _report_mismatch(self, power: float, lowest_power: float, *, wanted: bool) -> None:
        need = (
            f"with --phases {self._wiring.phases}, the charger pauses below a limit of {lowest_power:.3g} kW"
        )
        if wanted and power < lowest_power:
            self._on_problem(
                f"power is {power:g}, but {need}, so the car gets only {MIN_AMPERES:g} A. Set power to the "
                f"limit at the car's highest current, such as {self._wiring.to_kilowatts(16):.3g} for 16 A"
            )
        elif wanted and self._adapter().price_cap is None:
            self._on_problem(f"{need}, and plans can respect that only if the network file has a price_cap")
        else:
            self._on_problem(None)
