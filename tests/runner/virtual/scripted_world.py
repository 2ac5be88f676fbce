"""A simulated world whose drivers only note what happens to them, so that every time is known in advance."""

import math

from tests.harness.network import Trace, parts_of
from vicinal.broker import topics
from vicinal.mechanisms import Say
from vicinal.node._driver.agent import AgentDriver
from vicinal.runner._virtual.simulated_agents import SimulatedWorld
from vicinal.topologies.faults import FaultsSection


class ScriptedDriver(AgentDriver):
    """A driver whose state and timers are set by the test.

    Attributes:
        alarms: the times at which it wants to tick. A neighbour's status is read as one more such time.
        log: (time, event) for each call from the simulator.
    """

    needs_precise_timer = True
    sends_heartbeats_when_done = False
    epoch = 0

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.alarms = list(self._config.private or ())
        self.log = []

    @property
    def deadline(self):
        return min(self.alarms, default=math.inf)

    def note(self, event):
        self.log.append((round(self.clock(), 6), event))

    def times_of(self, wanted):
        return [time for time, event in self.log if event == wanted]

    def tick(self, now):
        self.alarms = [alarm for alarm in self.alarms if alarm > now]
        self.note("tick")

    def receive_status(self, src, payload):
        if payload[:1].isdigit():
            self.alarms.append(float(payload))
        self.note(f"status of {src}")

    def announce_ready(self):
        self.note("hello")

    def handle_reconnection(self):
        self.note("hello again")


class StepTrace(Trace):
    """A trace that also keeps the time of every step."""

    def __init__(self):
        super().__init__()
        self.steps = []

    def stepped(self, now, agent):
        self.steps.append((round(now, 6), agent.id))


def idle(config, resume):
    yield Say()


class ScriptedWorld(SimulatedWorld):
    """The path a - b - c with links that take no time. Only agent a has ``alarms``."""

    def __init__(self, alarms=(), events=(), synchrony="rounds", **options):
        configs = parts_of([("a", "b"), ("b", "c")], private={"a": list(alarms)}, synchrony=synchrony)
        options.setdefault("watcher", StepTrace())
        super().__init__(configs, idle, 0, fate=lambda *link: [0.0], make_agent=ScriptedDriver, **options)
        self.start(FaultsSection.model_validate({"event": list(events)}).event)

    def advance_to(self, time):
        reached = []
        self.network.call_later(time - self.network.now, lambda: reached.append(time))
        self.run(time + 1.0, lambda: reached)

    def status_topic(self, agent):
        return topics.status(self.configs[agent].run, agent)

    def send_alarm(self, time):
        """Publish a status of b that sets a timer of its receivers."""
        self.lives["b"].publish(self.status_topic("b"), str(time).encode(), retain=True)
