"""Hand-made simulation cases, whose agents run a protocol of six rounds."""

from dataclasses import replace

from tests.harness.network import parts_of
from vicinal._studies.simulate.cases import SimulationCase
from vicinal._studies.simulate.instances import SimulationInstance
from vicinal.interface.game import Workload
from vicinal.node.protocol import Say
from vicinal.topologies.faults import FaultsSection

PATH = [("a", "b"), ("b", "c")]
ROUNDS = 6


def count_rounds(config, snapshot=None):
    """Send the epoch and the round, and return the agent's id."""
    for round_ in range(ROUNDS):
        yield Say((config.epoch, round_), record={"round": float(round_)})
    return config.agent


def count_members(config, snapshot=None):
    """Count the agents of a path that take part, and list the absent neighbours."""
    known = {config.agent}
    for _ in range(ROUNDS):
        heard = yield Say(tuple(sorted(known)))
        known.update(*heard.messages.values())
    return {"agents": len(known), "diameter": len(known) - 1, "absent": list(config.absent)}


def make_case(configs=None, protocol=count_rounds, workload=None, **changes):
    """Return a case without faults, by default on the path a - b - c. ``workload`` is a dict of fields."""
    workload = Workload(None, **{"promises": lambda *run: []} | (workload or {}))
    instance = SimulationInstance("path/count/0", configs or parts_of(PATH), workload, protocol)
    case = SimulationCase(0, instance, FaultsSection(), [], [], "memory", 64, exits=False, prompt=False)
    return replace(case, **changes)
