"""Simulate a standing network, whose agents (members) run continuously and decide an allocation in every
interval. The members and their logs of decisions (ledgers) use the real code. The clock, the broker and
the devices that the members control are simulated.
"""

import math
import random
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Self

from vicinal._standing.member.ledger import Ledger, LedgerError
from vicinal._standing.member.member import Member, write_inline
from vicinal._standing.study.device import VirtualDevice
from vicinal.broker.virtual import VirtualNetwork

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._standing.member.config import NetworkConfig
    from vicinal._standing.member.decision import Decision
    from vicinal._standing.member.limit_keeper import WriteCallback
    from vicinal._standing.member.mechanism_interface import MemberMechanism, Vector
    from vicinal._standing.member.schedule import Schedule
    from vicinal.broker.virtual import Fate, VirtualClient
    from vicinal.node._privacy.keys import SecretKey

# The default delay of a message in seconds, as on a local network.
DEFAULT_LATENCY = 0.001
# Timers are delayed by this many seconds, so that floating-point rounding cannot make them fire before their
# deadline.
_TIMER_MARGIN = 1e-6


@dataclass(slots=True)
class SimulatedSite:
    """The simulated equipment of one agent's owner, such as the device and the disk. It persists across
    restarts of the agent's process. Change the attributes to inject faults.

    Attributes:
        config, mechanism: the owner's copy of the network file, and the mechanism with its base input.
        member, client: the running process and its connection, or None while it is down.
        skew: seconds by which the clocks of both the member and the device are ahead.
        jump: further seconds by which the member's clock alone is ahead.
        write_delay: seconds per ledger write. A crash discards unfinished writes.
        disk_full: whether ledger writes fail.
        key: the secret key for the next start. None uses the one that belongs to the network file.
        founding_ledger: the ledger with which the member was a founder; see ``Member``.
    """

    config: NetworkConfig
    mechanism: MemberMechanism
    ledger: Ledger
    device: VirtualDevice
    member: Member | None = None
    client: VirtualClient | None = None
    skew: float = 0.0
    jump: float = 0.0
    write_delay: float = 0.0
    disk_full: bool = False
    key: SecretKey | None = None
    founding_ledger: Ledger | None = None
    _disk_idle_at: float = 0.0
    _timer: float = math.inf


class VirtualStandingNetwork:
    """A deterministic simulation of agents (members) that decide an allocation in every interval. Use it
    as a context manager, so that the members' logs of decisions (ledgers) are closed.

    Members skip the decision that is under way when they start. For decision k to be the first with a
    result, start between ``(k - 2) * interval`` and ``(k - 1) * interval``.

    A simulation cannot know the owners' secret keys. It draws a key pair for each public key in ``[keys]``,
    and the members encrypt with those.

    Args:
        config: the network's public configuration.
        mechanisms: the mechanism and base input of each member to start.
        founders: whether these members take their fallback shares at once. Real agents, and those from
            ``add``, wait for a roll call.
        start: the Unix time at which the simulation begins.
        seed: the seed for delays and for the members' secrets.
        fate: the delivery model of ``VirtualNetwork``. It also applies between a member and its device, with
            the member as both ends and the topic ``schedule`` or ``schedule/ack``.
        folder: ledgers are stored as ``folder/<member>/ledger.sqlite``. None keeps them in memory.
        on_decision: is called with (member, decision) for every report.
        on_limit: is called with (member, limit) whenever a device's limit changes.
    Attributes:
        sites: each owner's equipment.
        tamper: is given (receiver, topic, payload) for each delivery to a member, and returns the payloads
            that arrive instead. Replace it to simulate a broker that alters or replays messages.
        peak: for each resource, the largest sum of the devices' limits at any instant so far.
    """

    def __init__(
        self,
        config: NetworkConfig,
        mechanisms: Mapping[str, MemberMechanism],
        *,
        start: float,
        founders: bool = True,
        seed: int = 0,
        fate: Fate = lambda rng, src, dst, topic, now: (DEFAULT_LATENCY,),
        folder: Path | None = None,
        on_decision: Callable[[str, Decision], object] = lambda member, decision: None,
        on_limit: Callable[[str, Vector], object] = lambda member, limit: None,
    ) -> None:
        self.config = config
        self.fate = fate
        self.on_decision = on_decision
        self.on_limit = on_limit
        self.broker = VirtualNetwork(seed, lambda *delivery: self.fate(*delivery))
        self.sites: dict[str, SimulatedSite] = {}
        self.tamper: Callable[[str, str, bytes], Sequence[bytes]] = lambda name, topic, payload: (payload,)
        self._secret_keys: dict[str, SecretKey] = {}
        self.peak: Vector = (0.0,) * config.resource_count
        self._start = start
        self._folder = folder
        self._rng = random.Random(f"sites {seed}")
        for name, mechanism in mechanisms.items():
            self.add(name, config, mechanism, founder=founders)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        for site in self.sites.values():
            site.ledger.close()

    @property
    def now(self) -> float:
        """The simulated Unix time, without any member's clock error."""
        return self._start + self.broker.now

    @property
    def load(self) -> Vector:
        """The total amount of each resource that the devices are currently allowed to use."""
        limits = [site.device.limit for site in self.sites.values() if site.device.limit]
        return tuple(
            math.fsum(limit[index] for limit in limits) for index in range(self.config.resource_count)
        )

    def call_at(self, time: float, action: Callable[[], None]) -> None:
        """Run an action at this Unix time, or as soon as possible if that has passed."""
        self.broker.call_later(max(0.0, time - self.now), action)

    def run_until(self, time: float) -> None:
        """Simulate up to this Unix time."""
        reached: list[bool] = []
        self.call_at(time, lambda: reached.append(True))
        self.broker.run(lambda: bool(reached), math.inf)

    def run(self, intervals: float) -> None:
        """Advance the simulation by this many decision intervals."""
        self.run_until(self.now + intervals * self.config.interval)

    def add(
        self,
        name: str,
        config: NetworkConfig,
        mechanism: MemberMechanism,
        skew: float = 0.0,
        *,
        founder: bool = False,
    ) -> None:
        """Create a new member with its device and ledger, and start it. Its neighbours admit it only after
        ``reload`` has been called for them.
        """
        path = None
        if self._folder is not None:
            path = self._folder / name / "ledger.sqlite"
            path.parent.mkdir(parents=True, exist_ok=True)
        device = VirtualDevice(
            self.broker, lambda: self.now + self.sites[name].skew, partial(self._measure, name)
        )
        ledger = Ledger.open(path, config, name)
        self.sites[name] = SimulatedSite(
            config, mechanism, ledger, device, skew=skew, founding_ledger=ledger if founder else None
        )
        self.restart(name)

    def crash(self, name: str) -> None:
        """Kill a member's process, if it is running. The member's device keeps following the last schedule
        that it received.
        """
        site = self.sites[name]
        if site.client is not None:
            site.client.abort()
        site.member = None
        site.client = None
        site._timer = math.inf

    def restart(self, name: str) -> None:
        """Start a new process for a member, after crashing any running one."""
        self.crash(name)
        site = self.sites[name]
        site.client = self.broker.connect(name, partial(self._deliver, name))
        config, key = self._substitute_keys(site.config, name)
        site.member = Member(
            *(config, name, site.mechanism, site.ledger),
            publish=site.client.publish,
            clock=lambda: self.now + site.skew + site.jump,
            monotonic=self.broker.clock,
            device=True,
            on_schedule=partial(self._send_schedule, name),
            on_decision=lambda decision: self.on_decision(name, decision),
            submit=partial(self._write, site),
            random_bytes=self._rng.randbytes,
            key=site.key or key,
            founder=site.ledger is site.founding_ledger,
        )
        site.client.subscribe(site.member.subscriptions())
        self._set_timer(site)

    def set_input(self, name: str, update: Mapping[str, object]) -> int | None:
        """Call ``Member.set_input`` and return its result. Return None if the member is down."""
        first: int | None = self._call_member(self.sites[name], Member.set_input, update)
        return first

    def reload(self, name: str, config: NetworkConfig, mechanism: MemberMechanism | None = None) -> None:
        """Give a member a new network configuration. If the member is down, it applies the configuration
        when it restarts.
        """
        site = self.sites[name]
        if site.member is not None and site.client is not None:
            substituted, key = self._substitute_keys(config, name)
            site.member.reload(substituted, mechanism, key)
            site.client.subscribe(site.member.subscriptions())
        site.config, site.mechanism = config, mechanism or site.mechanism

    def _substitute_keys(self, config: NetworkConfig, name: str) -> tuple[NetworkConfig, SecretKey | None]:
        """Return the configuration with the simulation's own public keys, and this member's secret key."""
        if config.keys is None:
            return config, None
        from vicinal.node._privacy.keys import SecretKey

        for public in set(config.keys.values()) - self._secret_keys.keys():
            self._secret_keys[public] = SecretKey.generate()
        secrets = {member: self._secret_keys[public] for member, public in config.keys.items()}
        keys = {member: secret.public for member, secret in secrets.items()}
        return replace(config, keys=keys), secrets.get(name)

    def _deliver(self, name: str, topic: str, payload: bytes) -> None:
        for arriving in self.tamper(name, topic, payload):
            self._call_member(self.sites[name], Member.deliver, topic, arriving)

    def _call_member(self, site: SimulatedSite, method: Callable[..., object], *arguments: object) -> Any:
        """Call a method of the agent ``site.member`` if that agent is running. Then reschedule the agent's
        timer.
        """
        result = None if site.member is None else method(site.member, *arguments)
        self._set_timer(site)
        return result

    def _set_timer(self, site: SimulatedSite) -> None:
        if site.member is not None and (due := site.member.deadline) < site._timer - _TIMER_MARGIN:
            site._timer = due
            self.broker.call_later(
                due - self.broker.now + _TIMER_MARGIN, partial(self._fire_timer, site, due)
            )

    def _fire_timer(self, site: SimulatedSite, due: float) -> None:
        if site._timer == due:
            site._timer = math.inf
            self._call_member(site, Member.tick)

    def _write(self, site: SimulatedSite, job: Callable[[], None], done: WriteCallback) -> None:
        writer = site.member

        def finish() -> None:
            if site.member is not writer:
                return
            if site.disk_full:
                done(LedgerError("the ledger cannot be written: the disk is full"))
            else:
                write_inline(job, done)
            self._set_timer(site)

        site._disk_idle_at = max(site._disk_idle_at, self.broker.now) + site.write_delay + _TIMER_MARGIN
        self.broker.call_later(site._disk_idle_at - self.broker.now, finish)

    def _send_schedule(self, name: str, schedule: Schedule) -> None:
        site = self.sites[name]

        def draw_delays(topic: str) -> Sequence[float]:
            return self.fate(self._rng, name, name, topic, self.broker.now)

        def arrive() -> None:
            acknowledge = partial(
                self._call_member, site, Member.acknowledge, site.device.adopt_schedule(schedule)
            )
            for delay in draw_delays("schedule/ack"):
                self.broker.call_later(delay, acknowledge)

        for delay in draw_delays("schedule"):
            self.broker.call_later(delay, arrive)

    def _measure(self, name: str) -> None:
        self.peak = tuple(map(max, self.peak, self.load))
        self.on_limit(name, self.sites[name].device.limit)
