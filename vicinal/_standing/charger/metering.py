"""Pass what a charger's meter has shown on to the member's ledger and to its plan."""

import math
from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal._standing.adapters.base import StandingAdapter
    from vicinal._standing.charger.record import ChargerRecord
    from vicinal._standing.charger.register import RegisterChange, RegisterCheck
    from vicinal._standing.member.inputs import InputUpdate
    from vicinal._standing.member.member import Member


class EnergyAccount:
    """The energy and the findings that are not yet in the ledger or the plan.

    Args:
        member: the member that owns the charger.
        record: holds the register across restarts, so that energy drawn while the agent was down counts.
        register: the source of the energy.
    Attributes:
        excess, doubt: the findings to be booked; see ``Decision``.
    """

    def __init__(self, member: Member, record: ChargerRecord, register: RegisterCheck) -> None:
        self._member = member
        self._record = record
        self._register = register
        self._unbooked = self._unplanned = 0.0
        self.excess: str | None = None
        self.doubt: str | None = None
        # The input from which ``_unplanned`` is to be subtracted. Any other one comes from the owner.
        self._input: InputUpdate | None = member.input_update

    def add(self, change: RegisterChange) -> None:
        """Count the energy of one reading."""
        self._unbooked += change.counted
        self.doubt = self.doubt or change.doubt
        if self._input is self._member.input_update:
            self._unplanned += change.delivered
        else:  # the owner's new value for the energy already reflects what was drawn before it
            self._input = self._member.input_update
            self._unplanned = 0.0

    def book(self, now: float, on_booked: Callable[[], object]) -> None:
        """Add the energy and the findings to the ledger's current interval. Once they are on disk, update the
        record and call ``on_booked``. If the write fails, the next call tries again.
        """
        energy = self._unbooked
        excess = self.excess
        doubt = self.doubt
        self._unbooked = 0.0
        self.excess = None
        self.doubt = None
        record = self._record
        state = (self._register.value, self._register.arrived, self._register.surplus)

        def finish(error: BaseException | None) -> None:
            if error is not None:
                self._unbooked += energy
                self.excess = excess or self.excess
                self.doubt = doubt or self.doubt
            else:
                record.register_kwh, record.register_time, record.surplus_kwh = state
                on_booked()

        if energy or excess or doubt:
            number = math.floor(now / self._member.config.interval)
            self._member.record_energy(number, energy, finish, excess=excess, doubt=doubt)
        else:
            finish(None)

    def update_plan(self, adapter: StandingAdapter, now: float, *, departed: bool = False) -> None:
        """Replace the input's ``energy`` by what the car still needs, as a new reading.

        Raises:
            InputError: if the current input is not valid under a changed network file.
        """
        member = self._member
        current = self._input is member.input_update
        update = member.input_update.in_force_at(now)
        energy = self._unplanned if current else 0.0
        keys = adapter.apply_metered_energy(member.check_input(update.values), energy, now, departed=departed)
        if keys:
            member.set_input({**update.as_dict(), **keys})
        self._input = member.input_update if current else None
        self._unplanned = 0.0
