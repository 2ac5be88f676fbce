"""Simulate a standing network in virtual time, with the members' inputs taken from a table."""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING

import numpy as np

from vicinal._standing.member.ledger import LedgerError
from vicinal._standing.service.state_folder import LEDGER_FILE
from vicinal._standing.study.network import VirtualStandingNetwork
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

    from numpy.typing import NDArray

    from vicinal._standing.files.input_table import InputChange, InputTable
    from vicinal._standing.files.network import NetworkFile
    from vicinal._standing.member.config import NetworkConfig
    from vicinal._standing.member.mechanism_interface import Vector

# The maximum number of ledger entries in a simulation. There is one per member and time interval. The
# entries are held in memory until the simulation ends.
MAX_LEDGER_ENTRIES = 500_000


@dataclass(frozen=True)
class StudyResult:
    """The result of simulating a standing network over a period of time. Arrays are indexed by time
    interval, then member, then resource.

    Attributes:
        numbers: the numbers of the decisions.
        limits: each device's limit at the end of each interval, whether or not its agent was running.
        limit_hours: each device's limit integrated over the whole study, in hours; indexed by member first.
        complete: whether every agent ran long enough to take part in each decision.
        peak: for each resource, the largest sum of the devices' limits at any instant.
        folder: holds a state folder for each member.
        limit_changes: the Unix time and the new value of each change of a member's limit at its device.
    """

    network: NetworkFile
    table: InputTable
    numbers: range
    limits: NDArray[np.float64]
    limit_hours: NDArray[np.float64]
    complete: NDArray[np.bool_]
    peak: Vector
    folder: Path
    limit_changes: Mapping[str, Sequence[tuple[float, Vector]]]

    @property
    def members(self) -> list[str]:
        """The names of the members, in the order in which the study's arrays index them."""
        return list(self.network.graph)

    def interval_start(self, number: int) -> datetime:
        """Return the start of an interval, in the table's time zone."""
        return datetime.fromtimestamp(number * self.network.config.interval, UTC).astimezone(self.table.zone)


def select_intervals(config: NetworkConfig, table: InputTable) -> range:
    """Return the numbers of the time intervals to simulate. By default, the simulation continues until the
    input table's last row and its latest departure time have both taken effect.

    Raises:
        UserError: if there are too many.
    """
    first = math.floor(table.changes[0].time / config.interval)
    if table.until is not None:
        stop = math.ceil(table.until / config.interval)
    else:
        departure = math.floor(max(table.deadline, 0.0) / config.interval)
        stop = max(config.decision_number_at(table.changes[-1].time) + 1, departure) + 1
    if (stop - first) * len(config.neighbours) > MAX_LEDGER_ENTRIES:
        raise UserError(
            f"the table spans {stop - first:,} intervals of {config.interval:g} s for "
            f"{len(config.neighbours):,} members, and a study holds {MAX_LEDGER_ENTRIES:,} entries; "
            "check the "
            "times, or use --set inputs.until=TIME or a longer decisions.interval"
        )
    return range(first, stop)


def simulate_study(
    network: NetworkFile,
    table: InputTable,
    numbers: range,
    folder: Path,
    seed: int,
    advance: Callable[[], object],
) -> StudyResult:
    """Simulate the network for the time intervals ``numbers``, and store each agent's results (its ledger)
    in ``folder/<member>``.

    Args:
        seed: the seed of the members' secrets.
        advance: is called after each interval.
    Raises:
        UserError: if a ledger cannot be stored.
    """
    config, interval = network.config, network.config.interval
    limits = np.zeros((len(numbers), len(table.mechanisms), config.resource_count))
    complete = np.ones(len(numbers), dtype=bool)
    # A member that has just started skips the decision in progress. Start the members early, so that they
    # take part in the first decision of the simulated period.
    with VirtualStandingNetwork(
        config, table.mechanisms, start=(numbers.start - 1.5) * interval, founders=False, seed=seed
    ) as virtual_network:
        player, meter = _InputTablePlayer(virtual_network, table), _LimitMeter(virtual_network, numbers)
        for k, number in enumerate(range(numbers.start - 1, numbers.stop), -1):
            virtual_network.run_until(number * interval - 1e-3 * config.guard)
            player.stayed = not player.offline
            virtual_network.run_until((number + 1) * interval - 1e-3 * config.guard)
            if k + 1 < len(numbers):
                complete[k + 1] = player.stayed
            if k >= 0:
                limits[k] = [
                    site.device.limit or (0.0,) * config.resource_count
                    for site in virtual_network.sites.values()
                ]
                advance()
        for member, site in virtual_network.sites.items():
            try:
                (folder / member).mkdir()
                site.ledger.export(folder / member / LEDGER_FILE, numbers)
            except (OSError, LedgerError) as error:
                raise UserError(f"{folder}: the study cannot be stored: {error}") from None
        return StudyResult(
            network,
            table,
            numbers,
            limits,
            meter.read(),
            complete,
            virtual_network.peak,
            folder,
            meter.changes,
        )


class _InputTablePlayer:
    """A controller that applies each row of the input table at the row's time. A row changes a member's
    input, and may start or stop the member's agent.

    Attributes:
        offline: the members whose agent is not running.
        stayed: is cleared whenever an agent stops.
    """

    def __init__(self, virtual_network: VirtualStandingNetwork, table: InputTable) -> None:
        self._virtual_network = virtual_network
        self.offline = set[str]()
        self.stayed = True
        start = table.changes[0].time
        late = {change.member for change in table.changes if change.time > start}
        for change in table.changes:
            if change.time == start:
                late.discard(change.member)
                self._apply(change)
            else:
                virtual_network.call_at(change.time, partial(self._apply, change))
        for member in sorted(late):
            self._stop(member)

    def _apply(self, change: InputChange) -> None:
        if not change.online:
            return self._stop(change.member)
        if change.member in self.offline:
            self.offline.remove(change.member)
            self._virtual_network.restart(change.member)
        self._virtual_network.set_input(change.member, change.update)

    def _stop(self, member: str) -> None:
        self._virtual_network.crash(member)
        self.offline.add(member)
        self.stayed = False


class _LimitMeter:
    """A meter that integrates each device's usage limit over the simulated period. An increase of a limit
    takes effect only after a delay (the guard time) at the start of an interval, and the meter accounts
    for that delay.
    """

    def __init__(self, virtual_network: VirtualStandingNetwork, numbers: range) -> None:
        self._virtual_network, self._end = virtual_network, numbers.stop * virtual_network.config.interval
        zero = np.zeros(virtual_network.config.resource_count)
        self._hours = dict.fromkeys(virtual_network.sites, zero)
        self._since = dict.fromkeys(
            virtual_network.sites, (numbers.start * virtual_network.config.interval, zero)
        )
        self.changes: dict[str, list[tuple[float, Vector]]] = {member: [] for member in virtual_network.sites}
        virtual_network.on_limit = self._note_change

    def _note_change(self, member: str, limit: Vector) -> None:
        self.changes[member].append((self._virtual_network.now, limit))
        self._record(member, self._virtual_network.now, limit)

    def read(self) -> NDArray[np.float64]:
        """Return each usage limit integrated over the whole simulated period, by member and resource."""
        for member in self._hours:
            self._record(member, self._end, ())
        return np.array(list(self._hours.values()))

    def _record(self, member: str, time: float, limit: Vector) -> None:
        since, previous = self._since[member]
        self._hours[member] = self._hours[member] + previous * max(0.0, time - since) / 3600
        self._since[member] = max(time, since), np.array(limit)
