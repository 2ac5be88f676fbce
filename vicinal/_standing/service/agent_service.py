"""Run one member of a standing (continuously running) network on the event loop. The service connects the
member to its brokers, its files and its owner.
"""

import asyncio
import contextlib
import logging
import math
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import UTC
from functools import partial
from typing import TYPE_CHECKING, Any

from vicinal._standing.files.network import load_network
from vicinal._standing.member.member import Member
from vicinal._standing.service import owner_messages
from vicinal._standing.service.addresses import network_broker_address
from vicinal._standing.service.broker_link import BrokerLink
from vicinal._standing.service.credentials import read_login
from vicinal._standing.service.devices import AttachedDevices
from vicinal._standing.service.home_broker import advise_home_broker
from vicinal._standing.service.key_file import load_member_key
from vicinal._standing.service.owner_topics import OwnerTopics
from vicinal._standing.service.state_folder import DEVICE_FILE, WriterThread, file_version
from vicinal._standing.topics import MemberTopics
from vicinal.errors import UserError
from vicinal.topologies import ScenarioError

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._standing.charger.link import ChargerLink
    from vicinal._standing.charger.settings import ChargerSettings
    from vicinal._standing.files.network import NetworkFile
    from vicinal._standing.member.decision import Decision
    from vicinal._standing.member.ledger import Ledger
    from vicinal._standing.member.mechanism_interface import MemberMechanism
    from vicinal._standing.member.schedule import Schedule
    from vicinal._standing.service.credentials import BrokerLogin
    from vicinal.broker.transport import Address

_log = logging.getLogger("vicinal.agent")
# Seconds between checks for a changed network file.
_FILE_POLL_SECONDS = 0.5
# How far ahead a network's time series are examined for gaps, in seconds.
_NOTICE_HORIZON_SECONDS = 86_400


def log_time_notices(network: NetworkFile, member: str, now: float) -> None:
    """Warn if the network's time series have a gap or end within a day of the Unix time ``now``."""
    for notice in network.adapter.describe_series_files(now, now + _NOTICE_HORIZON_SECONDS):
        _log.info("%s: %s", member, notice)
    for notice in network.adapter.list_time_notices(now, now + _NOTICE_HORIZON_SECONDS, UTC):
        _log.warning("%s: %s", member, notice)


@dataclass(frozen=True, slots=True)
class OwnerFiles:
    """The owner's files that an agent reads again on request. None stands for a file that was not given."""

    login: Path | None = None
    home_login: Path | None = None
    input: Path | None = None


@dataclass(frozen=True, slots=True)
class OwnerSettings:
    """An owner's validated arguments to ``vicinal.join``."""

    member: str
    login: BrokerLogin
    on_schedule: Callable[[Schedule], object] | None
    device: bool
    home: Address | None
    state: Path
    charger: ChargerSettings | None = None
    files: OwnerFiles = OwnerFiles()
    trusts_operator: bool = False

    def shares_topics_in(self, network: NetworkFile) -> bool:
        """Return whether the owner's topics are on the network's broker, where the operator controls them."""
        return self.home is None and (self.trusts_operator or network.config.keys is None)


class AgentService:
    """The service that performs all I/O for one ``Member``, the state machine that makes decisions.

    Attributes:
        member: the state machine that makes the decisions.
        problems: a description of each current problem, by subject.
        stopped: resolves when the service stops, to the exception that stopped it or to None.
        reload_requested: set it to make the service read the network file and the owner's files again.
    """

    def __init__(
        self,
        network: NetworkFile,
        settings: OwnerSettings,
        mechanism: MemberMechanism,
        ledger: Ledger,
        on_decision: Callable[[Decision], None],
    ) -> None:
        key = load_member_key(network, settings.member, settings.state)
        self._shares_topics = settings.shares_topics_in(network)
        self._loop = asyncio.get_running_loop()
        self.problems: dict[str, str] = {}
        self.stopped: asyncio.Future[BaseException | None] = self._loop.create_future()
        self._network = network
        self._settings = settings
        self._on_decision = on_decision
        self._mechanism, self.reload_requested = mechanism, False
        self._topics = MemberTopics(network.config.name, settings.member)
        self._tasks: list[asyncio.Task[None]] = []
        self._timer: asyncio.TimerHandle | None = None
        self._timer_deadline, self._timer_outdated = 0.0, False
        self._fallback_report = b""
        self._writer = WriterThread()
        self._links = self._create_broker_links()
        self._devices = AttachedDevices(
            settings.on_schedule,
            settings.device or (settings.state / DEVICE_FILE).exists(),
            network.config.interval,
            lambda name: self._run_member_handler(self.member.acknowledge, name),
            self._set_problem,
            on_found=self._attach_found_device,
            over_ocpp=settings.charger is not None,
        )
        owner_link = self._links[-1] if settings.home or self._shares_topics else None
        self._owner = OwnerTopics(
            self._topics, owner_link, self.set_input, self._devices.receive_acknowledgement
        )
        self.member: Member = Member(
            network.config,
            settings.member,
            mechanism,
            ledger,
            publish=self._links[0].publish,
            device=self._devices.attached,
            on_schedule=self._send_schedule,
            on_decision=self._send_decision,
            on_problem=self._set_problem,
            submit=lambda job, done: self._writer.submit(job, partial(self._run_member_handler, done)),
            key=key,
        )
        self._charger = self._create_charger_link(settings.charger) if settings.charger else None

    async def start(self, version: tuple[int, ...]) -> None:
        """Start the service. Return once every broker is either connected or known to be unreachable, or
        earlier if the service stops.

        Args:
            version: the ``file_version`` of the network file from before it was read.
        """
        if self._charger:
            await self._charger.listen()
        work = [self._devices.deliver_schedules(), self._owner.process_inputs(), self._watch_file(version)]
        for link in self._links:
            work += [link.stay_connected(), link.stay_subscribed()]
        work += [self._charger.run()] if self._charger else []
        self._tasks = [asyncio.create_task(coroutine) for coroutine in (*work, self._wait_for_brokers())]
        for task in self._tasks:
            task.add_done_callback(self._check_task)
        self._owner.publish_problems(self.problems)
        log_time_notices(self._network, self._settings.member, time.time())
        self._log_safeguards()
        self._tick()
        either: set[asyncio.Future[Any]] = {self._tasks[-1], self.stopped}
        await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)

    async def close(self) -> None:
        """Stop deciding, finish the pending ledger writes and disconnect."""
        try:
            if self._charger:
                await self._charger.close()
            self._run_member_handler(self.member.close)
            await self._writer.close()
        finally:
            self._stop(None)
            await asyncio.gather(*self._tasks, return_exceptions=True)
            await asyncio.gather(*(link.close() for link in self._links))

    def set_input(self, update: Mapping[str, object]) -> int:
        """Apply an input, tell the owner, and return the number of the first decision that uses it."""
        answer = self._owner.make_input_replier()

        def confirm(error: BaseException | None) -> None:
            answer(
                accepted=True, first_decision=first, tag=update.get("tag"), stored=error is None, **warnings
            )

        first = self.member.set_input(update, confirm, may_repeat=self._owner.input_may_repeat)
        warnings = {"warnings": self.member.input_warnings} if self.member.input_warnings else {}
        self._set_timer()
        return first

    def _attach_found_device(self) -> None:
        """Wait for a device that has answered over MQTT, also after a restart."""
        name, path = self._settings.member, self._settings.state / DEVICE_FILE
        self._run_member_handler(self.member.attach_device)
        _log.info("%s: votes now wait for the device; if it is gone, delete %s and restart", name, path)

        def report(error: BaseException | None) -> None:
            if error is not None:
                self._set_problem(DEVICE_FILE, f"{error}; start the agent with --device from now on")

        self._writer.submit(path.touch, report)

    def _create_charger_link(self, settings: ChargerSettings) -> ChargerLink:
        from vicinal._standing.charger.link import ChargerLink  # needs the extra "ocpp"

        return ChargerLink(
            settings,
            self.member,
            adapter=lambda: self._network.adapter,
            run=self._run_member_handler,
            submit=self._writer.submit,
            acknowledge=self._devices.acknowledge_charger,
            on_problem=self._set_problem,
        )

    def _create_broker_links(self) -> list[BrokerLink]:
        """Return a list of broker connections: first to the network's shared broker, then to the owner's
        own (home) broker if there is one.
        """
        client = self._network.spec.broker.client
        login = self._settings.login
        home = self._settings.home
        network_link = BrokerLink(
            client,
            replace(network_broker_address(self._network), user=login.user, password=login.password),
            lambda: [
                *self.member.subscriptions(),
                *(self._owner.subscriptions if self._shares_topics else ()),
            ],
            partial(self._run_member_handler, self._route_message),
            partial(self._run_member_handler, self._resend_after_reconnect),
            partial(self._set_problem, "broker"),
        )
        if home is None:
            return [network_link]
        home_link = BrokerLink(
            client,
            home,
            lambda: self._owner.subscriptions,
            lambda topic, payload: self._run_member_handler(self._owner.deliver, topic, payload),
            lambda: self._owner.publish_all(),
            partial(self._set_problem, "home broker"),
        )
        return [network_link, home_link]

    async def _wait_for_brokers(self) -> None:
        for link in self._links:
            await link.attempted.wait()

    def _route_message(self, topic: str, payload: bytes) -> None:
        """Route a message from the network's broker."""
        if topic not in self._owner.subscriptions:
            self.member.deliver(topic, payload)
        elif self._shares_topics:
            self._owner.deliver(topic, payload)

    def _resend_after_reconnect(self) -> None:
        """Send what may have been lost while the network's broker was unreachable."""
        if self._shares_topics:
            self._owner.publish_all()
        elif self._network.config.keys is not None:
            self._clear_shared_topics()
        if self._fallback_report:
            self._links[0].publish(self._topics.fallback, self._fallback_report, retain=True)
        self.member.reconnected()

    def _clear_shared_topics(self) -> None:
        """Delete what the network's broker has retained from a time when it carried the owner's topics."""
        for topic in self._topics.to_owner:
            self._links[0].publish(topic, b"", retain=True)

    def _stop_sharing_topics(self) -> None:
        """Take the owner's topics off the broker of a network that has just got keys."""
        self._shares_topics = False
        self._owner.disconnect()
        self._clear_shared_topics()
        _log.warning(
            "%s: the network now has keys, so the owner's topics have left the operator's broker. If you use "
            "them, restart the agent. %s",
            self._settings.member,
            advise_home_broker(self._settings.state),
        )

    def _run_member_handler(self, action: Callable[..., object], *arguments: object) -> None:
        """Run an event handler that changes the member's state. Then reschedule the timer, since the
        member's next deadline may have changed.

        An exception stops the service and is raised to the owner. The event loop would only log it.
        """
        if self.stopped.done():
            return
        try:
            action(*arguments)
        except Exception as error:
            self._stop(error)
        if not self._timer_outdated:  # update the timer only once per batch of messages
            self._timer_outdated = True
            self._loop.call_soon(self._set_timer)

    def _set_timer(self) -> None:
        """Make sure that the timer fires by the member's deadline. Firing early is harmless."""
        deadline, self._timer_outdated = self.member.deadline, False
        if deadline == math.inf or self.stopped.done():
            return
        if self._timer is not None:
            if self._timer_deadline <= deadline:
                return
            self._timer.cancel()
        self._timer_deadline = deadline
        # Wait at least 1 ms. uvloop rounds delays to milliseconds, so a shorter delay would cause a busy loop
        # until the deadline.
        self._timer = self._loop.call_later(max(deadline - time.monotonic(), 0.001), self._tick)

    def _tick(self) -> None:
        self._timer = None
        self._run_member_handler(self.member.tick)

    def _check_task(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and task.exception() is not None:
            self._stop(task.exception())

    def _stop(self, error: BaseException | None) -> None:
        if self.stopped.done():
            return
        self.stopped.set_result(error)
        if error is not None and not isinstance(error, UserError):
            _log.error("%s: the agent has stopped", self._settings.member, exc_info=error)
        if self._timer is not None:
            self._timer.cancel()
        for task in self._tasks:
            task.cancel()
        self._owner.close()

    def _send_schedule(self, schedule: Schedule) -> None:
        self._owner.publish_schedule(schedule)
        self._devices.queue_schedule(schedule)
        if self._charger:
            self._charger.offer(schedule)

    def _send_decision(self, decision: Decision) -> None:
        self._owner.publish_decision(decision)
        self._on_decision(decision)
        self._publish_fallback_share()

    def _publish_fallback_share(self) -> None:
        """Publish the largest fallback share that this member may still be using. A fallback share is the
        amount that a member may use when a decision fails. ``vicinal network`` checks this report before
        it raises the share or removes the member.
        """
        assigned = self._network.config.fallback_share_of(self._settings.member)
        share = list(map(max, self.member.reserved, assigned))
        report = owner_messages.encode_versioned_json({"revision": self._network.revision, "fallback": share})
        if report != self._fallback_report and "ledger" not in self.problems:
            self._fallback_report = report
            self._links[0].publish(self._topics.fallback, report, retain=True)

    def _set_problem(self, subject: str, text: str | None) -> None:
        """Log and publish a new problem. If ``text`` is None, report that the problem is resolved."""
        if self.problems.get(subject) == text:
            return
        if text is None:
            del self.problems[subject]
            _log.info("%s: %s: resolved", self._settings.member, subject)
        else:
            self.problems[subject] = text
            _log.warning("%s: %s: %s", self._settings.member, subject, text)
        self._owner.publish_problems(self.problems)

    async def _watch_file(self, loaded: tuple[int, ...]) -> None:
        """Poll the network file. When it has changed, wait until it stops changing and then reload it."""
        previous = loaded
        while True:
            await asyncio.sleep(_FILE_POLL_SECONDS)
            current = file_version(self._network.path)
            requested, self.reload_requested = self.reload_requested, False
            if requested or current == previous != loaded:
                loaded = current
                with self._report_invalid("network file"):
                    await self._reload()
            if requested:
                await self._reload_owner_files()
            previous = current

    @contextlib.contextmanager
    def _report_invalid(self, subject: str) -> Iterator[None]:
        """Report an error in a file as a problem with this subject, or else end that problem."""
        try:
            yield
        except (ScenarioError, UserError, ValueError) as error:
            self._set_problem(subject, f"{error}; the previous file stays in force")
        else:
            self._set_problem(subject, None)

    async def _reload_owner_files(self) -> None:
        name, files = self._settings.member, self._settings.files
        logins = ("login file", files.login), ("home login file", files.home_login)
        for link, (subject, path) in zip(self._links, logins, strict=False):
            if path is not None:
                with self._report_invalid(subject):
                    login = await asyncio.to_thread(read_login, path)
                    if link is self._links[0] and login.member != name:
                        raise UserError(f"{path}: is not the login file of the agent of {name}")
                    link.replace_login(login.user, login.password)
                    _log.info("%s: loaded %s", name, path)
        if files.input is not None and name in self._network.config.neighbours:
            with self._report_invalid("input file"):
                mechanism = await asyncio.to_thread(self._network.pool, name, files.input)
                self.member.reload(self._network.config, mechanism)
                self._mechanism = mechanism
                _log.info("%s: loaded %s", name, files.input)

    async def _reload(self) -> None:
        old, name = self._network, self._settings.member
        new = await asyncio.to_thread(load_network, old.path)
        if new.revision < old.revision:
            raise UserError(f"{new.path}: revision {new.revision} is older than {old.revision}")
        if network_broker_address(new) != network_broker_address(old):
            raise UserError(f"{new.path}: [broker] has changed, which needs a restart of the agent")
        mechanism = new.pool(name, self._mechanism) if name in new.config.neighbours else None
        self.member.reload(new.config, mechanism, load_member_key(new, name, self._settings.state))
        self._network = new
        if self._shares_topics and not self._settings.shares_topics_in(new):
            self._stop_sharing_topics()
        self._links[0].update_subscriptions(self.member.subscriptions())
        self._set_timer()
        _log.info("%s: loaded revision %d of %s", name, new.revision, new.path)
        log_time_notices(new, name, time.time())
        if new.config.digest() != old.config.digest():
            self._log_safeguards()

    def _log_safeguards(self) -> None:
        """Say whether prices are capped and links are encrypted."""
        config, name = self._network.config, self._settings.member
        for notice in self._network.adapter.list_price_cap_notices():
            _log.warning("%s: %s", name, notice)
        if config.keys is None:
            _log.warning(
                "%s: the network file has no [keys], so the broker can read and forge messages", name
            )
            return
        _log.info("%s: links are encrypted; every owner must see the digest %s", name, config.full_digest())
