"""Tell the user where a convex scenario is planned differently than it is written."""

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.convex._evaluation.period_times import format_period_starts
from vicinal.mechanisms.convex._protocol.convex_program import Array, broadcast_to_vector
from vicinal.mechanisms.convex._protocol.device_programs import bound_temperatures, list_devices, list_hours

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._protocol.schema import ClearingInput

_NOTICEABLE_DEGREES = 1e-9


def list_notices(
    private: Mapping[str, ClearingInput], rules: Mapping[str, Any], names: Mapping[str, str]
) -> Iterator[str]:
    """Yield the notices on the price of exports and on temperatures that a heat pump cannot keep."""
    common, times = next(iter(private.values())), format_period_starts(rules)
    periods, tariff = common["periods"], broadcast_to_vector(common["tariff"], common["periods"])

    def locate(marked: Array) -> str:
        first, count = int(marked.argmax()), int(marked.sum())
        start = f"at {times[first][:16]}" if times else f"in period {first}"
        return start if count == 1 else f"in {count} periods, first {start}"

    devices: list[tuple[str, Any]] = [
        (names.get(i, i), device)
        for i, private_input in private.items()
        for device in list_devices(private_input["device"])
    ]
    if (above_tariff := broadcast_to_vector(common.get("export_price", tariff), periods) > tariff).any():
        yield (
            f"export_price exceeds the tariff {locate(above_tariff)}; the plan counts energy sold then at "
            "the tariff, and the bills at export_price"
        )
    for name, device in devices:
        if device["device"] == "heat-pump":
            keys = {key: x for key, x in device.items() if key not in ("device", "discomfort")}
            requested, attainable = bound_temperatures(periods, list_hours(common), **keys)
            for excess, bound, template in (
                (requested[0] - attainable[0], attainable[0], "at full power, but the room stays below `{}`"),
                (attainable[1] - requested[1], attainable[1], "off, but the room rises above `high`"),
            ):
                if (marked := excess > _NOTICEABLE_DEGREES).any():
                    worst = excess.argmax()
                    key = (
                        "end"
                        if marked.argmax() == periods - 1 and device.get("end") == requested[0][-1]
                        else "low"
                    )
                    yield (
                        f"the heat pump of {name} is planned {template.format(key)} {locate(marked)}; "
                        f"it misses by up to {excess[worst]:.3g} degrees, at {bound[worst]:.4g}"
                    )
