"""The process of a folder's agents, which follows the recorder and leaves if its folder must not run."""

import asyncio
import secrets
import sys
import time
from collections.abc import Coroutine
from typing import TYPE_CHECKING, Any

from vicinal._deploy.machines.folders import OUTDATED_FOLDER
from vicinal._deploy.machines.messages import Greeting, Receipt
from vicinal._deploy.machines.own_result import describe_own_result
from vicinal.broker import topics
from vicinal.node._driver.states import GONE
from vicinal.node._process.standalone import StandaloneHost
from vicinal.node._user_code.imports import extend_import_path, import_object
from vicinal.node.protocol._rules.agent_code import list_agent_code
from vicinal.node.protocol._rules.world import find_world
from vicinal.node.protocol.agent_config import AgentConfig
from vicinal.node.protocol.errors import AgentError, DuplicateAgent

if TYPE_CHECKING:
    from vicinal._deploy.machines.folders import Turn
    from vicinal._deploy.machines.machine_log import MachineLog
    from vicinal.node._process.host import Host
    from vicinal.node._process.start_message import StartMessage

# Finished agents wait this long for a recorder. The wait has a limit, because a run needs no recorder.
RECORDER_WAIT_SECONDS = 20.0
_NOTICE_AFTER_SECONDS = 3.0
_POLL_SECONDS = 0.1
_REPAIR_ADVICE = "the series waits until you have mended that and repeated this command"


class RunClosed(AgentError):
    """A run of a series is over, so the next one can begin."""


class MustNotRun(AgentError):
    """The folder is outdated, runs elsewhere too, or lacks a module. That is no failure of the run."""


class NoRecorder(AgentError):
    """A series has no recorder to tell it when the next run begins."""


def _is_caused_by_import(error: BaseException | None) -> bool:
    """Return whether an error began as a failed import, such as one inside the user's function."""
    while error is not None and not isinstance(error, ImportError):
        error = error.__cause__
    return error is not None


class MachineHost(StandaloneHost):
    """The agents of one folder in one run.

    In a single run, they leave once the recorder has stored their measurements. In a series, they stay until
    it has moved on, because a neighbour that restarts may need their last messages.

    Args:
        waits_for_recorder: false if the agents have finished this run before.
    """

    def __init__(
        self, start: StartMessage, turn: Turn, machine: MachineLog, *, waits_for_recorder: bool
    ) -> None:
        super().__init__(start, None, stay=bool(turn.seeds), quiet=False, prints_results=False)
        self._turn = turn
        self._machine = machine
        self._waits_for_recorder = waits_for_recorder
        self._has_met_recorder = turn.position > 0
        self._subscription = ""
        self._started_at = self._waiting_since = time.monotonic()
        self._greeting = Greeting(turn.generation, secrets.token_hex(8), -1, 0.0)
        self._rival: Greeting | None = None
        if start["life"] and not turn.seeds:
            remedy = "repeat its command" if start["stores"] else "start all again with a new --run"
            self._wait_advice = f"; if it has finished already, {remedy}"

    def _create_host(self) -> Host:
        if self._turn.seeds:
            self._require_importable_code()
        host = super()._create_host()
        for agent in host.outlets:
            host.listen(agent, topics.recorded(self._turn.lab, agent), self._receive_receipt)
        # The first agent's connection speaks for the process.
        first, (hosted, self._connection) = next(iter(host.outlets.items()))
        self._own_topic = topics.status(self._turn.lab, hosted.driver.id)
        for node in sorted({hosted.driver.id, *hosted.driver.subscriptions().values()}):
            host.listen(first, topics.status(self._turn.lab, node), self._receive_greeting)
        return host

    def _require_importable_code(self) -> None:
        extend_import_path(self._start.get("import_path", ()))
        for entry in self._start["agents"]:
            config = AgentConfig.from_dict(entry["part"])
            # The world's machine needs only the world's packages, and the others need none of those.
            names = list_agent_code({**config.rules, "world": None}, [config.private])
            if config.agent == find_world(config.rules):
                names = [config.rules["world"]]
            try:
                for name in names:
                    import_object(name)
            except ValueError as error:
                raise MustNotRun(f"{error}; {_REPAIR_ADVICE}") from None

    @property
    def has_results(self) -> bool:
        """Whether all of the folder's agents have computed their results."""
        return len(self._results) == len(self._host.outlets)

    def _queue_result(self, message: dict[str, Any]) -> None:
        super()._queue_result(message)
        sys.stdout.write(f"agent {message['agent']}: {describe_own_result(message['result'])}\n")
        sys.stdout.flush()

    def _list_watchers(self) -> list[Coroutine[Any, Any, None]]:
        return [self._greet_after_connecting(), self._wait_for_recorder()]

    def _extend_report(self, *, is_final: bool) -> dict[str, object]:
        return {"machine": self._machine.describe() if is_final else {"start": self._machine.start}}

    async def _publish_failure(self, error: Exception) -> None:
        if isinstance(error, RunClosed | MustNotRun | NoRecorder | DuplicateAgent):
            return
        if self._turn.seeds and _is_caused_by_import(error):
            raise MustNotRun(f"{error}; {_REPAIR_ADVICE}")
        await super()._publish_failure(error)

    async def _greet_after_connecting(self) -> None:
        while True:
            losses = self._connection.losses
            if self._connection.is_open and losses != self._greeting.losses:
                age = self._greeting.age or (time.monotonic() - self._started_at if losses else 0.0)
                self._greeting = Greeting(self._turn.generation, self._greeting.process, losses, age)
                self._connection.publish(self._own_topic, self._greeting.pack(), retain=True)
                self._report_now()  # the recorder acknowledges nothing before it has a report
            await asyncio.sleep(_POLL_SECONDS)

    def _receive_greeting(self, topic: str, payload: bytes) -> None:
        """Leave if another folder is newer, or if an older process uses this one's login.

        Two such processes throw each other off the broker, so they meet only through the retained greeting.
        A greeting may be that of a dead process, but one that has changed is not.
        """
        greeting, own = Greeting.unpack(payload), self._greeting
        if greeting.generation > self._turn.generation:
            raise MustNotRun(OUTDATED_FOLDER)
        if topic != self._own_topic or greeting.process == own.process:
            return
        earlier, self._rival = self._rival, greeting
        is_alive = earlier is not None and earlier.process == greeting.process and earlier != greeting
        is_older = (greeting.generation, greeting.age, greeting.process) > (
            own.generation,
            own.age,
            own.process,
        )
        if is_alive and own.age and is_older:
            raise MustNotRun(
                f"agent {next(iter(self._host.outlets))} already runs elsewhere, from a copy of this folder; "
                "start each folder on one machine only"
            )

    def _receive_receipt(self, topic: str, payload: bytes) -> None:
        receipt, turn = Receipt.unpack(payload), self._turn
        if receipt.generation > turn.generation:
            raise MustNotRun(OUTDATED_FOLDER)
        if receipt.series != turn.series or receipt.position < turn.position:
            return
        if receipt.position > turn.position:
            raise RunClosed
        self._has_met_recorder = True
        self._waiting_since = time.monotonic()
        if receipt.subscription != self._subscription:
            self._subscription = receipt.subscription
            self._host.handle_recorder_message({"type": "recorder", "state": "listening"})
            self._report_now()
        agent = topics.Topic.parse(topic).src
        if receipt.start == self._machine.start and agent in self._host.outlets[agent][0].telemetry:
            marks = [(agent, *mark) for mark in receipt.marks]
            self._host.handle_recorder_message({"type": "recorded", "marks": marks})

    def _has_finished(self) -> bool:
        outlets = self._host.outlets
        return self.has_results and all(
            hosted.driver.state is GONE and connection.is_open for hosted, connection in outlets.values()
        )

    def _may_exit(self) -> bool:
        return not self._waits_for_recorder and super()._may_exit()

    async def _wait_for_recorder(self) -> None:
        """Once the agents have finished, decide when they need the recorder no longer."""
        turn, has_given_notice = self._turn, False
        while self._waits_for_recorder:
            await asyncio.sleep(_POLL_SECONDS)
            if not self._has_finished():
                self._waiting_since = time.monotonic()
                continue
            is_recorded = self._host._is_telemetry_acknowledged()
            silence = time.monotonic() - self._waiting_since
            # Going on without the recorder would lose all further runs, however long its repair takes.
            has_limit = not (turn.seeds and self._has_met_recorder) or (turn.is_last and is_recorded)
            if is_recorded and not turn.seeds:
                self._waits_for_recorder = False
            elif has_limit and silence > RECORDER_WAIT_SECONDS:
                self._give_up_on_recorder()
            elif silence > _NOTICE_AFTER_SECONDS and not has_given_notice:
                has_given_notice = True
                limit = f", for at most {RECORDER_WAIT_SECONDS:g} s" if has_limit else ""
                self._print_notice(f"has its result, and waits for the recorder of the run {turn.run}{limit}")
        self._report_now()
        await asyncio.Event().wait()  # a watcher that returns would stop the agents

    def _give_up_on_recorder(self) -> None:
        if not self._turn.seeds:
            self._print_notice("no recorder has answered, so measurements may be missing from the record")
            self._waits_for_recorder = False
        elif self._has_met_recorder:
            raise RunClosed
        else:
            raise NoRecorder(
                "no recorder has answered, and a series needs one; start it, and then this again"
            )
