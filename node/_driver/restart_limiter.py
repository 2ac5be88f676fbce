"""Count and limit how often an agent's neighbours make it restart its computation.

An agent restarts its computation, and notifies its neighbours, when a neighbour announces a newer epoch,
returns, or has lost its state. Among honest agents each restart has a real cause: a crash, a departure, a
late join, or silence for a grace period of at least one second. A hostile neighbour can instead announce a
new epoch in every message, or leave and return a thousand times per second, and restart the whole network
each time. It can always prevent termination, but this module bounds the cost and identifies the neighbour.
"""

from collections import Counter
from typing import TYPE_CHECKING

from vicinal.node._driver.failure_detector import HEARTBEAT_SECONDS

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId

# Each restart of the computation gets a higher number (epoch), which agents adopt from their neighbours. An
# agent refuses an epoch that is more than this far ahead of its own. Without the limit, one message could
# use up all epochs (``codec.COUNT_LIMIT``). With it, that takes 2^42 messages, or 70,000 years at the allowed
# rate of restarts.
#
# An agent that restarts at epoch 0 can still catch up: even at ten restarts per second, an honest network
# needs over a day to reach an epoch this high.
MAX_EPOCH_JUMP = 1 << 20
# A token bucket lets neighbours restart this agent's computation this many times at once. A series of crashes
# would cause fewer restarts.
MAX_RESTART_BURST = 32
# After such a burst, the seconds between two restarts. If a restart is refused, the neighbour's next
# heartbeat requests it again.
RESTART_INTERVAL = HEARTBEAT_SECONDS


class RestartLimiter:
    """A rate limiter and counter for one agent's restarts.

    Args:
        now: the current time in seconds. Later calls must use the same clock.
        pace: the factor on all timeouts; see
            ``vicinal.node._driver.retransmission_timer.timeout_stretch_factor``.
    Attributes:
        by: neighbour -> the number of restarts that it caused. Honest agents forward new epochs, so only the
            originator's own neighbours name the originator.
    """

    __slots__ = ("_interval", "_refilled_at", "_tokens", "by")

    def __init__(self, now: float, pace: float = 1.0) -> None:
        self.by: Counter[AgentId] = Counter()
        self._interval = RESTART_INTERVAL * pace
        self._tokens, self._refilled_at = float(MAX_RESTART_BURST), now

    def admit_restart(self, src: AgentId, now: float) -> bool:
        """Return whether the rate limit lets the neighbour ``src`` restart this agent's computation now.
        If it does, count the restart.
        """
        self._tokens = min(MAX_RESTART_BURST, self._tokens + (now - self._refilled_at) / self._interval)
        self._refilled_at = now
        if self._tokens < 1.0:
            return False
        self._tokens -= 1.0
        self.by[src] += 1
        return True
