"""The key ``on_plug_in`` of a vehicle's input: what its owner asks for whenever the car is plugged in."""

import re
from dataclasses import dataclass
from datetime import datetime, time, timedelta, tzinfo

from vicinal.interface.errors import format_got, invalid
from vicinal.topologies._tables.time_zones import read_zone

USUAL_REQUEST_KEY = "on_plug_in"
_CLOCK_TIME = re.compile(r"([01]?[0-9]|2[0-3]):([0-5][0-9])(?::([0-5][0-9]))?")


@dataclass(frozen=True, slots=True)
class UsualRequest:
    """A request for ``energy`` kWh by the next time that clocks in ``zone`` show ``depart``."""

    energy: float
    depart: time
    zone: tzinfo

    def next_departure(self, now: float) -> float:
        """Return the first departure after a Unix time."""
        today = datetime.combine(datetime.fromtimestamp(now, self.zone).date(), self.depart, self.zone)
        return (today if today.timestamp() > now else today + timedelta(days=1)).timestamp()


def read_usual_request(table: object, network_zone: object) -> UsualRequest:
    """Validate the key's value, or raise ``Invalid``. ``network_zone`` is ``environment.timezone``."""
    key = USUAL_REQUEST_KEY
    if not isinstance(table, dict) or table.keys() - {"timezone"} != {"energy", "depart"}:
        expected = 'a table such as { energy = 20, depart = "07:00" }, optionally with a timezone'
        raise invalid(key, format_got(table), expected)
    energy, clock = table["energy"], _CLOCK_TIME.fullmatch(str(table["depart"]).strip())
    if isinstance(energy, bool) or not isinstance(energy, int | float) or energy <= 0:
        raise invalid(f"{key}.energy", format_got(energy), "a number of kWh above 0")
    if clock is None:
        raise invalid(f"{key}.depart", format_got(table["depart"]), 'a time such as "07:00"')
    if (zone := read_zone(f"{key}.timezone", table.get("timezone", network_zone))) is None:
        expected = 'a zone such as "Europe/Berlin", because the network file has no environment.timezone'
        raise invalid(f"{key}.timezone", "missing", expected)
    return UsualRequest(float(energy), time(int(clock[1]), int(clock[2]), int(clock[3] or 0)), zone)
