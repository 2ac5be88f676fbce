"""A seeded lossy network that steps asynchronous protocols in synchronous ticks.

Unlike a run in virtual time, it has no drivers, encoding or clock, so rounds can be counted
exactly. Each agent sends once per tick. Messages may be lost, delayed or duplicated. The receiver sees the
latest one by (incarnation, tick), as in the driver's asynchronous mode. Agents can crash, restart with or
without a snapshot, or be removed.
"""

import random
from collections import deque
from typing import TYPE_CHECKING, Any

from vicinal.node.protocol import Heard, Say

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.node.protocol import Protocol


class Lossy:
    """A simulated network that loses messages. Each agent's protocol runs on it as a Python generator.

    Args:
        protocols: each agent's unstarted generator.
        in_neighbours: each agent's in-neighbours.
        loss: the probability of losing a message, independent per directed link and tick.
        seed: the seed of all random choices.
        delay: the largest delay in ticks. With 0, messages arrive in the tick in which they are sent.
        twice: the probability that a duplicate arrives later.

    Attributes:
        says: each agent's latest message.
        results: the return values of finished agents, which keep resending their last message.
        left: the tick at which each agent finished.
        ticks: the number of ticks so far.
        rejected: the number of messages that ``accepts`` refused.
    """

    def __init__(
        self,
        protocols: Mapping[str, Protocol],
        in_neighbours: Mapping[str, Sequence[str]],
        loss: float = 0.0,
        seed: int = 0,
        delay: int = 0,
        twice: float = 0.0,
    ) -> None:
        self.protocols = {i: protocols[i] for i in sorted(protocols)}
        self.in_neighbours = {i: sorted(in_neighbours[i]) for i in self.protocols}
        self.loss, self.delay, self.twice = loss, delay, twice
        self.says: dict[str, Say] = {i: next(protocol) for i, protocol in self.protocols.items()}
        self.results: dict[str, Any] = {}
        self.left: dict[str, int] = {}
        self.ticks = self.rejected = 0
        self.down: set[str] = set()
        self._lives = dict.fromkeys(self.protocols, 0)
        self._newest: dict[str, dict[str, tuple[tuple[int, int], Say]]] = {i: {} for i in self.protocols}
        self._gone: dict[str, list[str]] = {i: [] for i in self.protocols}
        self._late: deque[list[tuple[str, str, tuple[int, int], Say]]] = deque(
            [[] for _ in range(2 * delay + 3)]
        )
        self._random = random.Random(seed)

    def step(self) -> None:
        """Advance by one tick: send, deliver, and pass each running agent its latest messages."""
        chance, arriving = self._random.random, self._late.popleft()
        self._late.append([])
        for i, neighbours in self.in_neighbours.items():
            for j in neighbours:
                if j in self.down or (self.loss and chance() < self.loss):
                    continue
                mail = (j, i, (self._lives[j], self.ticks), self.says[j])
                late = self._random.randint(0, self.delay) if self.delay else 0
                (self._late[late - 1] if late else arriving).append(mail)
                if self.twice and chance() < self.twice:
                    self._late[late + self._random.randint(0, self.delay + 1)].append(mail)
        for j, i, stamp, say in arriving:
            if i in self.down or j not in self.in_neighbours[i]:
                continue
            inbox, accepts = self._newest[i], self.says[i].accepts
            if j not in inbox or stamp > inbox[j][0]:
                if accepts is not None and not accepts(say.body, j):
                    self.rejected += 1
                else:
                    inbox[j] = (stamp, say)
        following = {}
        for i, protocol in self.protocols.items():
            if i in self.down or i in self.results:
                continue
            inbox, gone = self._newest[i], tuple(self._gone[i])
            self._gone[i] = []
            heard = Heard(
                {j: inbox[j][1].body for j in self.in_neighbours[i] if j in inbox},
                {
                    j: direct
                    for j in self.in_neighbours[i]
                    if j in inbox and (direct := inbox[j][1].to.get(i)) is not None
                },
                gone,
            )
            try:
                following[i] = protocol.send(heard)
            except StopIteration as stop:
                self.results[i], self.left[i] = stop.value, self.ticks + 1
        self.says.update(following)
        self.ticks += 1

    def crash(self, agent: str) -> None:
        """Stop an agent from sending and receiving, and clear its inbox."""
        self.down.add(agent)
        self._newest[agent] = {}

    def restart(self, agent: str, protocol: Protocol) -> None:
        """Restart an agent with an unstarted generator."""
        self.down.discard(agent)
        self._lives[agent] += 1
        self.protocols[agent] = protocol
        self.says[agent] = next(protocol)

    def remove(self, agent: str) -> None:
        """Remove an agent permanently and notify its neighbours."""
        self.crash(agent)
        del self.protocols[agent], self.says[agent]
        for i in self.in_neighbours:
            if agent in self.in_neighbours[i]:
                self.in_neighbours[i].remove(agent)
                self._newest[i].pop(agent, None)
                self._gone[i].append(agent)
        del self.in_neighbours[agent]
