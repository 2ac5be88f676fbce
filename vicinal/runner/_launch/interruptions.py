"""Keep track of what interrupts a run: the replays of restarted agents, and outages of the broker.

The runner of local processes and the recorder of agents elsewhere use it for the same notices and errors.
"""

import math
import secrets
import time
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.broker.mqtt import make_transport
from vicinal.broker.transport import BrokerError, BrokerUnreachable
from vicinal.node._process.outages import describe_outages
from vicinal.node.protocol._rules.world import name_world
from vicinal.runner._launch.stall_timer import STALL_POLL_SECONDS, describe_timeout
from vicinal.topologies.faults import BrokerRestartEvent, PauseEvent

if TYPE_CHECKING:
    from vicinal.broker.mqtt import ClientLibrary
    from vicinal.broker.transport import Address
    from vicinal.node._process.report_types import Outages
    from vicinal.topologies import LoadedScenario

# Seconds for which the broker of a stalled run is given to answer.
ANSWER_TIMEOUT = 5.0
# A broker may drop a process that is paused for this many seconds, which is half of the shortest keep-alive.
_DISCONNECTING_PAUSE_SECONDS = 15.0


class InterruptionLog:
    """The replays and lost connections of a run's agents.

    Args:
        warn: called with notices.
    Attributes:
        broker: the run's broker, once its address is known.
        client: the MQTT client library with which to reach it.
        rules: the run's rules, which say whether it has a world.
    """

    def __init__(self, warn: Callable[[str], None]) -> None:
        self.broker: Address | None = None
        self.client: ClientLibrary = "builtin"
        self.rules: Mapping[str, Any] = {}
        self._warn = warn
        self._notices = set[str]()
        self._replaying: dict[str, None] = {}  # the agents, as an ordered set
        self._outages: dict[str, dict[int, Outages]] = {}  # agent -> incarnation -> its outages
        self._connection_lost_at = -math.inf

    def note_replay(self, report: Mapping[str, Any]) -> None:
        """Note a report of a process that replays its logs, and give its notice if that is new."""
        self.end_replay(report["agent"])
        self._replaying[report["agent"]] = None
        if (notice := report["notice"]) is not None and notice not in self._notices:
            self._notices.add(notice)
            self._warn(notice)

    def note_report(self, agent: str, report: dict[str, Any]) -> None:
        """Note an agent's progress or result, which ends its replay, and take its outages out of it."""
        self.end_replay(agent)
        if (outages := report.pop("outages", None)) is not None:
            self._outages.setdefault(agent, {})[report["incarnation"]] = outages

    def end_replay(self, agent: str) -> None:
        """Note that an agent does not replay its log, if it did."""
        self._replaying.pop(agent, None)

    def note_lost_connection(self) -> None:
        """Note that an agent or the recorder has just lost its connection."""
        self._connection_lost_at = time.monotonic()

    def describe_stuck_replay(self) -> str:
        """Describe the replay that a stalled run waits for. Return "" if there is none."""
        if not self._replaying:
            return ""
        return (
            f"the process of agent {next(reversed(self._replaying))} is stuck in the replay after its restart"
        )

    def warn_of_outages(self, loaded: LoadedScenario) -> None:
        """Give a notice if async agents have lost their connection more often than the faults explain."""
        if not self._outages:
            return
        totals = {
            agent: (sum(count for count, _ in lives.values()), sum(seconds for _, seconds in lives.values()))
            for agent, lives in self._outages.items()
        }
        injected = _count_injected_outages(loaded)
        if unexplained := {agent: total for agent, total in totals.items() if total[0] > injected}:
            self._warn(describe_outages(unexplained, str(self.broker)))

    async def explain_timeout(self, seconds: float, cause: str, moved: float) -> str:
        """Return the error message for a run that has stalled. It names the broker if that is at fault.

        Args:
            seconds: the timeout.
            cause: whom the agents wait for.
            moved: the monotonic time of the last progress.
        """
        cause = name_world(cause, self.rules)
        # Progress from before a loss may be reported just after it. Decide this before connecting, because a
        # broker that allows one connection for each user then drops the recorder's.
        was_lost = self._connection_lost_at > moved - STALL_POLL_SECONDS
        if self.broker is not None and (error := await _find_unreachable(self.broker, self.client)):
            cause = f"the broker cannot be reached: {error}"
        elif was_lost:
            cause = f"a connection to the broker {self.broker} was lost in that time, and {cause}"
        else:
            return describe_timeout(seconds, cause)
        return f"no progress for {seconds:g} s: {cause} (synchrony.step_timeout lets a run wait longer)"


async def _find_unreachable(broker: Address, client: ClientLibrary) -> BrokerUnreachable | None:
    """Try to connect, and return the error if no server of the broker answers.

    The agents cannot tell: after a cable is pulled, their connections seem open for longer than a run waits.
    """
    unreachable = None
    for attempt in range(1 + len(broker.others)):
        client_id = f"runner-{secrets.token_hex(8)}"
        transport = make_transport(client, broker.turn(attempt), client_id, lambda topic, payload: None)
        try:
            await transport.open(ANSWER_TIMEOUT)
        except BrokerUnreachable as error:
            unreachable = unreachable or error
            continue
        except BrokerError:
            pass  # a refusal is an answer too
        finally:
            await transport.close()
        return None
    return unreachable


def _count_injected_outages(loaded: LoadedScenario) -> int:
    """Return how often the scenario's faults may break an agent's connection."""
    return sum(
        isinstance(event, BrokerRestartEvent)
        or (isinstance(event, PauseEvent) and event.lasts >= _DISCONNECTING_PAUSE_SECONDS)
        for event in loaded._schedule_faults()
    )
