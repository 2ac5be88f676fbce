"""The file in the state folder that records what the agent knows about its charger."""

from typing import TYPE_CHECKING, Literal

from pydantic import BaseModel, ConfigDict, Field

from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

RECORD_FILE = "charger.json"
# Stands for the limit of a charger that has not accepted a profile from this agent.
UNKNOWN_AMPERES = 1e6
_KEYS_OF_FORMAT_3 = {"register_is_slow", "reports_inlet", "outlet_quantities"}


class ChargerRecord(BaseModel):
    """The contents of ``charger.json``. Format 1 ends with ``register_time``, and format 2 with ``stopped``.

    Attributes:
        name: the charger's identity in OCPP.
        product: its vendor, model, serial number and firmware, or "" if it has not announced them.
        wiring: the phases and volts with which it was tested.
        periods: the number of periods with which it passed the commissioning test, or 0.
        in_watts: whether it takes limits in watts.
        register_kwh: the meter's register, as far as its energy is in the ledger.
        register_time: the Unix time at which that value arrived.
        surplus_kwh: ``RegisterCheck.surplus`` at that time.
        resolution_kwh: the smallest increase of the register so far, or a bound on it.
        register_fault: how the register disagrees with the reported power, or None.
        register_too_fast: whether it counts so fast that its unit must be wrong.
        ceiling: the (Unix time, amperes) steps of ``CurrentCeiling``.
        transaction: the id of the running transaction, or None.
        status: the last known status of the connector, or None.
        car_present: whether a car has been plugged in and has not left.
        resting: whether that car has declined power.
        stopped: whether its transaction was stopped for an excess.
        register_is_slow: whether the register has stood still during charging, and then caught up.
        reports_inlet: whether the charger has sent meter values with the location ``Inlet``.
        outlet_quantities: which of "register" and "power" it has sent with another location.
    """

    model_config = ConfigDict(extra="forbid", allow_inf_nan=False)

    format: Literal[1, 2, 3] = 2
    name: str = ""
    product: str = ""
    wiring: tuple[int, float] = (0, 0.0)
    periods: int = 0
    in_watts: bool = False
    register_kwh: float | None = None
    register_time: float = 0.0
    surplus_kwh: float = 0.0
    resolution_kwh: float = 1.0
    register_fault: str | None = None
    register_too_fast: bool = False
    ceiling: tuple[tuple[float, float], ...] = Field(default=((0.0, UNKNOWN_AMPERES),), min_length=1)
    transaction: int | None = None
    status: str | None = None
    car_present: bool = False
    resting: bool = False
    stopped: bool = False
    register_is_slow: bool = False
    reports_inlet: bool = False
    outlet_quantities: list[str] = []

    def forget_meter_habits(self) -> None:
        """Forget how the meter reports its values, because another firmware may do that differently."""
        self.register_is_slow = False
        self.reports_inlet = False
        self.outlet_quantities = []

    def encode(self) -> bytes:
        """Return the contents of the file. It has format 2, which version 0.4 can read, unless the charger
        needs the keys of format 3.
        """
        if self.register_is_slow or self.reports_inlet:
            return self.model_copy(update={"format": 3}).model_dump_json(indent=1).encode()
        return self.model_dump_json(indent=1, exclude=_KEYS_OF_FORMAT_3).encode()


def read_record(path: Path) -> ChargerRecord:
    """Read the record, or return an empty one if the file does not exist.

    Raises:
        UserError: if the file is damaged or has another format.
    """
    try:
        record = ChargerRecord.model_validate_json(path.read_bytes())
        missing = ChargerRecord.model_fields.keys() - record.model_fields_set
        if (record.format == 2 and missing != _KEYS_OF_FORMAT_3) or (record.format == 3 and missing):
            raise ValueError("keys are missing")
    except FileNotFoundError:
        return ChargerRecord()
    except OSError as error:
        raise UserError(f"{path}: cannot be read ({error.strerror})") from None
    except ValueError:
        raise UserError(
            f"{path}: is damaged or was written by a newer version; delete it to commission the charger again"
        ) from None
    record.format = 2  # ``encode`` raises it if necessary
    return record
