"""One member of a standing network, without sockets, threads or an event loop."""

import os
import time
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from vicinal._standing.member import message_formats
from vicinal._standing.member.catch_up import MissedOutcomeExchange
from vicinal._standing.member.channel import DecisionChannel, map_topics_to_publishers
from vicinal._standing.member.clock import IntervalClock
from vicinal._standing.member.decision import Decision
from vicinal._standing.member.decision_protocol import DecisionProtocol
from vicinal._standing.member.inputs import InputUpdate
from vicinal._standing.member.ledger import LedgerError
from vicinal._standing.member.limit_keeper import LimitKeeper
from vicinal._standing.member.masked_terms import build_keyring
from vicinal._standing.member.mechanism_interface import DecisionContext, InputError, NoDecision
from vicinal._standing.member.participation import (
    DEVICE_SILENT,
    Participation,
    VetoBackoff,
    acknowledgement_timeout,
)
from vicinal._standing.member.share_history import explain_missing_share
from vicinal.node._user_code.source_files import format_user_error_location

if TYPE_CHECKING:
    from vicinal._standing.member.config import NetworkConfig
    from vicinal._standing.member.holding import Holding
    from vicinal._standing.member.ledger import Ledger
    from vicinal._standing.member.limit_keeper import SubmitWrite, WriteCallback
    from vicinal._standing.member.mechanism_interface import MechanismRun, MemberMechanism, Vector
    from vicinal._standing.member.schedule import Schedule
    from vicinal.node._privacy.keys import SecretKey


def write_inline(job: Callable[[], None], done: WriteCallback) -> None:
    """Run a ledger write in the calling thread, then report its error or None."""
    try:
        job()
    except LedgerError as error:
        done(error)
    else:
        done(None)


def _check_key(config: NetworkConfig, name: str, key: SecretKey | None) -> None:
    if (public := (config.keys or {}).get(name)) is not None and (key is None or key.public != public):
        raise ValueError(f"keys.{name}: is not the key of the running agent; a new key needs a restart")


class Member:
    """One member of a standing network, as a state machine. In each time interval, it makes one joint
    decision with the other members.

    Subscribe to ``subscriptions()``, pass messages to ``deliver``, and call ``tick`` at ``deadline``. Any
    call and any completed write can change the deadline. Use one thread. Callbacks may call the member; the
    constructor calls none of them.

    Args:
        config: the network's configuration.
        name: this member's name.
        mechanism: the mechanism, with the owner's base input.
        ledger: this member's ledger, which the caller closes.
        publish: sends (topic, payload) to the broker without blocking.
        clock: returns Unix time, which numbers the decisions.
        monotonic: returns monotonic seconds, for all timers.
        device: whether each vote must wait until ``acknowledge`` is called for the newest schedule.
        on_schedule: receives each new schedule, repeatedly while it is unacknowledged.
        on_decision: receives each decision, and receives an unconfirmed one again when its outcome is known.
        on_problem: receives (subject, text) when a problem arises and (subject, None) when it ends.
        submit: is given (job, done) for each ledger write. It must run the jobs in order, in any thread, and
            after each call ``done`` with the exception or None in the member's thread.
        random_bytes: returns the given number of secret random bytes.
        key: the member's secret key, which is required if the configuration has public keys.
        founder: whether the caller knows that all members start with new ledgers and this network file, as
            a simulation can. The member then takes its fallback share without waiting for a roll call.
    Attributes:
        config: the configuration in force.
        problems: subject -> description of each current problem.
        rejected: the number of dropped messages, by reason.
        adjust_input: is given the input's overrides and the start of a decision, and returns the overrides to
            use for it. A device that knows more than the owner replaces this function.
    Raises:
        ValueError: if the member is unknown, its base input is invalid, or the ledger or key is not its own.
    """

    def __init__(
        self,
        config: NetworkConfig,
        name: str,
        mechanism: MemberMechanism,
        ledger: Ledger,
        *,
        publish: Callable[[str, bytes], object],
        clock: Callable[[], float] = time.time,
        monotonic: Callable[[], float] = time.monotonic,
        device: bool = False,
        on_schedule: Callable[[Schedule], object] = lambda schedule: None,
        on_decision: Callable[[Decision], object] = lambda decision: None,
        on_problem: Callable[[str, str | None], object] = lambda subject, text: None,
        submit: SubmitWrite = write_inline,
        random_bytes: Callable[[int], bytes] = os.urandom,
        key: SecretKey | None = None,
        founder: bool = False,
    ) -> None:
        if name not in config.neighbours:
            raise ValueError(f"{name!r} is not a member of the network {config.name!r}")
        ledger.check_owner(config, name)
        _check_key(config, name, key)
        self._key = key
        mechanism.check_input({})
        self.input_warnings: list[str] = []  # about the latest update of the input
        self.config = config
        self.name = name
        self.ledger = ledger
        self._mechanism = mechanism
        self.problems: dict[str, str] = {}
        self.adjust_input: Callable[[Mapping[str, object], float], Mapping[str, object]] = lambda x, _: x
        self._on_schedule = on_schedule
        self._on_decision = on_decision
        self._on_problem = on_problem
        self._submit, self._random_bytes = submit, random_bytes
        # If two processes run the same member, the one with the larger nonce withdraws. The nonce begins with
        # the start time, so that is the process that started later.
        nonce = f"{max(0, int(clock())):09x}{random_bytes(6).hex()}"
        self._clock = IntervalClock(clock, monotonic)
        self._keeper = LimitKeeper(
            config, ledger, self._write, clock(), nonce, device=device, founder=founder
        )
        self._channel = DecisionChannel(
            name, nonce, publish, monotonic, self._receive_catch_up, self._set_problem, self._hear_of_change
        )
        self._derive_link_keys()
        self.rejected = self._channel.rejected
        self._catch_up = MissedOutcomeExchange(ledger)
        self._backoff = VetoBackoff()
        self._participation: Participation | None = None
        self._pending_configs: list[tuple[NetworkConfig, MemberMechanism]] = []
        self._events: deque[Callable[[], object]] = deque()
        self._busy = self._closed = False

    @property
    def schedule(self) -> Schedule:
        """The newest schedule of usage limits for the member's device. The limits are empty tuples if the
        members share no resource.
        """
        return self._keeper.sender.schedule

    @property
    def reserved(self) -> Vector:
        """The capacity reserved for this member. It is the largest of the member's current and earlier
        fallback shares that its device or a decision may still be using.
        """
        return self._keeper.state.reserved

    @property
    def input_update(self) -> InputUpdate:
        """The latest update of the private input."""
        return self._keeper.state.update

    @property
    def deadline(self) -> float:
        """The monotonic time at which ``tick`` is next due."""
        now = self._clock.monotonic()
        if self._closed or self._clock.number is None:
            return float("inf") if self._closed else now
        due = min(
            now + self._clock.seconds_remaining(self.config),
            self._channel.deadline,
            self._keeper.sender.deadline,
        )
        return max(now, min(due, self._participation.deadline) if self._participation else due)

    def subscriptions(self) -> list[str]:
        """Return the topics to subscribe to. A call to ``reload`` can change them."""
        configs = [self.config, *(config for config, _ in self._pending_configs)]
        neighbours = {j for config in configs for j in config.neighbours.get(self.name, ())}
        return list(map_topics_to_publishers(self.config.name, self.name, sorted(neighbours)))

    def deliver(self, topic: str, payload: bytes) -> None:
        """Handle a message from the broker. Malformed messages are counted and dropped."""
        self._process_event(partial(self._channel.deliver, topic, payload))

    def tick(self) -> None:
        """Run the timers that are due."""
        self._process_event(self._channel.tick)

    def reconnected(self) -> None:
        """Send the schedule and the latest messages again, after a new connection to the broker."""
        self._keeper.sender.deadline = self._clock.monotonic()
        self._process_event(lambda: self._channel.driver.handle_reconnection())

    def acknowledge(self, schedule_id: str) -> None:
        """Record that the device has received the schedule with this id. An id other than that of the
        newest schedule is rejected.
        """

        def record() -> None:
            if reason := self._keeper.sender.acknowledge(schedule_id):
                self.rejected[reason] += 1
            else:
                self._set_problem("device", None)

        self._process_event(record)

    def attach_device(self) -> None:
        """Let each vote wait for ``acknowledge`` from now on, as with the argument ``device``."""
        if self.config.resource_count:
            self._process_event(self._keeper.sender.attach)

    def withdraw_acknowledgement(self) -> None:
        """Stop relying on the device until it acknowledges a schedule again, even if no limit changes."""
        self._process_event(self._keeper.sender.reissue)

    def set_input(
        self,
        update: Mapping[str, object],
        on_stored: WriteCallback | None = None,
        *,
        may_repeat: bool = False,
    ) -> int:
        """Override keys of the member's private input, replacing any earlier update. Return the number of
        the first decision that uses the new values.

        Args:
            update: keys of the input, and optionally ``tag`` and ``expires``.
            on_stored: is called with None once the update is on disk, or with the error. The update applies
                in either case.
            may_repeat: whether the update may be a second delivery of the latest one. It then keeps the time
                of that one's reading.
        Raises:
            InputError: if the update is invalid. The previous one then stays in force.
        """
        parsed = InputUpdate.parse(update)
        first = self.config.decision_number_at(self._clock.wall()) + 1
        mechanisms = [
            self._mechanism,
            *(mechanism for config, mechanism in self._pending_configs if config.first_decision <= first),
        ]
        values = mechanisms[-1].resolve_clock_times(parsed.values, self._clock.wall())
        original = self.input_update.values if may_repeat else {}
        parsed = replace(
            parsed, values=mechanisms[-1].timestamp_reading(values, self._clock.wall(), original)
        )
        checked = mechanisms[-1].check_input(parsed.values)
        self.input_warnings = mechanisms[-1].list_input_warnings(checked, self._clock.wall())
        self._process_event(partial(self._keeper.store_input, parsed, on_stored))
        return first

    def check_input(self, values: Mapping[str, object]) -> Mapping[str, object]:
        """Return the validated private input with these keys overridden, or raise ``InputError``."""
        return self._mechanism.check_input(values)

    def record_energy(
        self,
        number: int,
        energy: float,
        on_stored: WriteCallback | None,
        *,
        excess: str | None,
        doubt: str | None,
    ) -> None:
        """Add what a meter showed in interval ``number`` to the ledger; see ``Ledger.add_energy``.
        ``on_stored`` is called with None once that is on disk, or with the error.
        """
        job = partial(self.ledger.add_energy, number, energy, excess=excess, doubt=doubt)
        self._process_event(partial(self._write, job, on_stored or (lambda error: None)))

    def reload(
        self, config: NetworkConfig, mechanism: MemberMechanism | None = None, key: SecretKey | None = None
    ) -> None:
        """Use a new network configuration from the next decision on, or from
        ``config.first_decision`` if that is later.

        A member that the new configuration omits stops taking part and lowers its fallback share to zero.

        Args:
            config: the new configuration. It replaces pending ones that apply at the same time or later.
            mechanism: the mechanism under the new configuration; None keeps the current one.
            key: the secret key, if the member has had none. Replacing a key needs a restart.
        Raises:
            ValueError: if the name, interval or resources differ, the base input is no longer valid, or the
                configuration lists another key for this member.
        """
        self.ledger.check_owner(config, self.name)
        _check_key(config, self.name, self._key or key)
        if mechanism is not None:
            mechanism.check_input({})
        self._key = self._key or key
        self.ledger.remember_terms(config)
        earlier = [
            pending for pending in self._pending_configs if pending[0].first_decision < config.first_decision
        ]
        self._pending_configs = [*earlier, (config, mechanism or self._mechanism)]

    def close(self) -> None:
        """Leave the current decision and stop. Let the submitted writes finish before closing the ledger."""

        def stop() -> None:
            self._closed = True
            self._channel.driver.leave_permanently()
            if self._participation:
                self._participation.abandon("the agent was stopped")
            self._keeper.close()

        if self._clock.number is None:
            self._closed = True
        self._process_event(stop)

    # Event handling

    def _process_event(self, event: Callable[[], object], *, after_close: bool = False) -> None:
        """Process an event and its consequences. If a callback causes another event meanwhile, that event
        is queued and processed afterwards.
        """
        if self._closed and not after_close:
            return
        self._events.append(event)
        if self._busy:
            return
        self._busy = True
        try:
            while self._events:
                # Check the time before handling the event, so that the member never votes on a decision whose
                # interval has already begun.
                number = self.config.decision_number_at(self._clock.wall())
                if number != self._clock.number and not self._closed:
                    self._begin_decision(number)
                self._events.popleft()()
                if self._participation:
                    self._check_excess(self._participation.decision_protocol)
                    self._participation.advance()
                self._send_schedule()
                self._keeper.release_reserve(number)
        finally:
            self._busy = False

    def _write(self, job: Callable[[], None], done: WriteCallback) -> None:
        def finish(error: BaseException | None) -> None:
            self._set_problem("ledger", None if error is None else str(error))
            done(error)

        self._submit(job, lambda error: self._process_event(partial(finish, error), after_close=True))

    def _send_schedule(self) -> None:
        sender, now = self._keeper.sender, self._clock.monotonic()
        if now >= sender.deadline:
            timeout = acknowledgement_timeout(self.config)
            sender.mark_sent(now, timeout)
            if sender.seconds_unacknowledged(now) >= timeout:
                self._set_problem("device", DEVICE_SILENT)
            if self.config.resource_count:
                self._on_schedule(sender.schedule)

    def _report(self, decision: Decision) -> None:
        self._send_schedule()
        self._on_decision(decision)

    def _set_problem(self, subject: str, text: str | None) -> None:
        if self.problems.get(subject) != text:
            if text is None:
                del self.problems[subject]
            else:
                self.problems[subject] = text
            self._on_problem(subject, text)

    # Starting a decision

    def _begin_decision(self, number: int) -> None:
        """Conclude the previous decision, and take part in this one if that is safe."""
        keeper, clock = self._keeper, self._clock
        if self._participation:
            self._participation.abandon()
            self._channel.driver.protocol_instance.close()
        self._backoff.record(self._participation.decision_protocol if self._participation else None)
        while self._pending_configs and self._pending_configs[0][0].first_decision <= number:
            self.config, self._mechanism = self._pending_configs.pop(0)
            self._derive_link_keys()
        irregularity = clock.advance(number, self.config)
        if irregularity and keeper.is_new and clock.began - clock.created < 3 * self.config.interval:
            # The clock may have been wrong when the ledger was created, so the usage limits may have been set
            # to zero for the wrong intervals. Set them to zero for the current ones too.
            keeper.zero_recent_limits(number)
        keeper.apply_config(self.config, number)
        self._participation = self._try_join_decision(number, irregularity)
        self._channel.start_decision(
            self.config,
            number,
            self._participation.decision_protocol if self._participation else None,
            (keeper.state.history.completed_change, keeper.state.history.revision),
        )
        self._send_queries()

    def _derive_link_keys(self) -> None:
        links = keyring = None
        if self.config.keys is not None and self._key is not None:
            from vicinal._standing.member.encrypted_links import EncryptedLinks

            links = EncryptedLinks(self.config, self.name, self._key, self._random_bytes)
            keyring = build_keyring(self.config, self.name, self._key)
        self._channel.use_keys(links, keyring)

    def _try_join_decision(self, number: int, irregularity: str | None) -> Participation | None:
        """Return the member's participation in a decision, or record why it stays out and return None."""
        config = self.config
        keeper = self._keeper
        limits = self._keeper.state.limits
        try:
            existing = self.ledger.get(number)
            keeper.restore_recent_limits(number)
        except LedgerError as error:
            self._set_problem("ledger", str(error))
            return None
        if self._clock.repeated or (existing and existing.id is not None):
            if not irregularity:
                self._set_problem("clock", "the clock was set back; intervals are not decided a second time")
            keeper.store_state(None)
            return None
        self._set_problem("clock", None)
        start, fallback = float(number * config.interval), limits.fallback_at(number)
        self._report_missing_share(number)
        update = keeper.state.update.in_force_at(start)
        blank = Decision(
            number,
            start,
            "fallback",
            limit=limits.limit_in_interval(number),
            fallback=fallback,
            tag=update.tag,
        )
        if not (reason := self._why_cannot_vote(number) or irregularity):
            try:
                return self._participate(blank, update)
            except (NoDecision, InputError) as error:
                reason = str(error)
            # A bug in a utility function must not stop the member from sending schedules to its device.
            except Exception as error:
                reason = (
                    f"the input could not be evaluated: {type(error).__name__}: "
                    f"{error}{format_user_error_location(error)}"
                )
        keeper.store_outcome(replace(blank, reason=reason), self._report)
        return None

    def _why_cannot_vote(self, number: int) -> str | None:
        """Return the reason why the member cannot vote on this decision, or None if it can. If it cannot,
        the other members decide without it.
        """
        if self.name not in self.config.neighbours:
            return "this member has been removed from the network file"
        if number < self.config.first_decision:
            return f"the network file applies from decision {self.config.first_decision}"
        if self.config.resource_count and number in self._keeper.state.limits.blocked:
            state = "new" if self._keeper.state.history.doubt in (None, "new") else "out of date"
            return f"the ledger is {state}, so the limit is 0 until any earlier vote has expired"
        return self.problems.get("ledger") or self.problems.get("device") or self._backoff.reason_to_skip

    def _participate(self, blank: Decision, update: InputUpdate) -> Participation:
        keeper, clock = self._keeper, self._clock
        try:
            checked = self._mechanism.check_input(self.adjust_input(update.values, blank.start))
            self._set_problem("input", None)
        except InputError as error:
            self._set_problem(
                "input", f"the last update is no longer valid, so the base input applies: {error}"
            )
            checked, blank = self._mechanism.check_input({}), replace(blank, tag=None)
        secret, token = self._random_bytes(32), int.from_bytes(self._random_bytes(6))

        def create_bid(holding: Holding) -> MechanismRun:
            number, memory = blank.number, keeper.state.memory
            context = DecisionContext(
                number, holding.amount_in(number), secret, memory, keeper.limit_in_interval, holding.average
            )
            return self._mechanism.create_mechanism_run(checked, context)

        mechanism_run, claim = create_bid(keeper.state.limits.holding_at(blank.number)), None
        if keeper.state.history.is_waiting(self.config, self.name):
            claimed = self.config.holding_of(self.name)
            claim = replace(blank, fallback=claimed.amount_in(blank.number)), create_bid(claimed)
        if mechanism_run.memory is not None:
            keeper.state.memory = mechanism_run.memory
        renewal = self._participation.decision_protocol.renewal if self._participation else None
        protocol = DecisionProtocol(
            self.config, blank, mechanism_run, token, renewal, clock.wall, keeper.state.history, claim
        )
        return Participation(self.config, blank, protocol, keeper, self._channel, clock, self._report)

    # Ledgers and network files that are out of date

    def _report_missing_share(self, number: int) -> None:
        config, state = self.config, self._keeper.state
        missing = state.limits.holding_at(number) != config.holding_of(self.name)
        # A new ledger is no problem before the member's first roll call has failed to find room.
        starting = (
            state.history.doubt == "new" and not self._participation and "fallback" not in self.problems
        )
        report = missing and number >= config.first_decision and not starting
        self._set_problem("fallback", explain_missing_share(state.history, config) if report else None)

    def _hear_of_change(self, number: int, revision: int) -> None:
        # Every member votes on a change. So if this ledger has missed one, it is an unmarked backup.
        if self._keeper.state.history.hear_of_change(number, revision) and self._keeper.give_up_share():
            self._withdraw()

    def _withdraw(self) -> None:
        """Leave the current decision, to whose pool the member has added a share that it no longer holds."""
        reason = explain_missing_share(self._keeper.state.history, self.config)
        self._set_problem("fallback", reason)
        if self._participation and not self._participation.concluded:
            self._channel.driver.leave_permanently()
            self._participation.abandon(None if self._participation.decision_protocol.excess else reason)

    def _check_excess(self, protocol: DecisionProtocol) -> None:
        """Report a roll call whose pool exceeds the capacity, and give way to members with a newer file."""
        if protocol.excess is not None:
            advice = "give every owner the current network file"
            self._set_problem("capacity", f"without a decision, {protocol.excess}; {advice}")
            if self.config.revision < protocol.census.revision:
                history = self._keeper.state.history
                history.revision = max(history.revision, protocol.census.revision)
                if self._keeper.give_up_share():
                    self._withdraw()
        elif protocol.saw_everybody:
            self._set_problem("capacity", None)

    # Exchanging the outcomes of unconfirmed decisions with the neighbours

    def _send_queries(self) -> None:
        try:
            queries = self._catch_up.select_queries()
        except LedgerError as error:
            return self._set_problem("ledger", str(error))
        for neighbour in self._channel.neighbours if queries else ():
            self._channel.send_to(neighbour, message_formats.pack_catch_up(queries))

    def _receive_catch_up(self, neighbour: str, payload: bytes) -> None:
        queries, outcomes = message_formats.unpack_catch_up(payload)
        try:
            answers = self._catch_up.find_answers(queries)
            resolved = [self._catch_up.apply_reported_outcome(outcome, neighbour) for outcome in outcomes]
        except LedgerError as error:
            return self._set_problem("ledger", str(error))
        if answers:
            self._channel.send_to(neighbour, message_formats.pack_catch_up(answers=answers))
        current = self._participation
        for decision in filter(None, resolved):
            if current is None or current.decision.number != decision.number:
                self._keeper.store_late_outcome(decision, self._report)
            elif (
                current.decision_protocol.voted
                and current.decision.id == decision.id
                and not current.concluded
            ):
                current.conclude(decision)
