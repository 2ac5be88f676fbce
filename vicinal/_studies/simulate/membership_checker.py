"""Check invariants in runs where agents leave, die permanently or join late.

Each result must be correct for the agents that computed it. In the end, these must be all the remaining
agents of a connected component.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal._results.judge.components import components_from_reports, valid_reports
from vicinal._results.judge.result_defaults import fill_report_defaults
from vicinal._studies.simulate.instances import SimulationInstance
from vicinal._studies.simulate.invariant_checker import InvariantChecker
from vicinal._studies.simulate.stores import RELIABLE_STORE_KINDS
from vicinal.errors import RunFailed
from vicinal.node._driver.states import JOINING
from vicinal.node._process.agent_reports import build_final_report
from vicinal.node.protocol._rules.stopping import may_return_alone

if TYPE_CHECKING:
    from vicinal._studies.simulate.cases import SimulationCase
    from vicinal._studies.simulate.invariant_checker import AgentProgress
    from vicinal.node._driver.agent import AgentDriver
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId
    from vicinal.runner._virtual.simulated_agents import SimulatedWorld


class MembershipInvariantChecker(InvariantChecker):
    """An invariant checker for simulated runs in which agents leave, die or join. It compares each agent's
    result with a fault-free (lockstep) run of that agent's connected component.

    In rounds mode, an agent's result and stop round must match the lockstep run bit for bit in every epoch
    that it finishes, and the result must meet its guarantees. Asynchronous results depend on timing, so only
    the guarantees are checked, at the end.
    """

    expected_drops = frozenset(
        {"duplicate", "overtaken", "stale-epoch", "stale-incarnation", "unannounced-life", "ahead"}
    )

    def __init__(self, case: SimulationCase) -> None:
        super().__init__(case)
        if case.store in ("torn", "full"):
            self.expected_drops = self.expected_drops | {"body"}
        self._is_asynchronous = case.instance.is_asynchronous
        # This records which neighbours each agent considers present, separately for each attempt at the
        # computation (epoch).
        self._peers: dict[int, dict[AgentId, tuple[AgentId, ...]]] = {}
        self._references: dict[tuple[Any, ...], SimulationInstance] = {}
        self._final_reports: dict[AgentId, dict[str, Any]] = {}  # final reports of the finished agents
        self._lost_state: set[AgentId] = (
            set() if case.store in RELIABLE_STORE_KINDS else set(case.instance.configs)
        )

    def happened(self, now: float, what: str) -> None:
        """Trace a fault event and note agents that lose their state."""
        super().happened(now, what)
        kind, name, *_ = *what.split(" "), ""
        if kind == "amnesia":
            self._lost_state.add(name)

    def _check_step(self, agent: AgentDriver, before: AgentProgress | None, where: str) -> None:
        if not agent.protocol_instance.finished:
            self._final_reports.pop(agent.id, None)  # the agent resumed, so its final report is outdated
        instance = agent.protocol_instance
        has_returned = instance.finished and self._may_return_alone
        if agent.state is JOINING or (instance.current_message is None and not has_returned):
            return
        peers_by_agent = self._peers.setdefault(agent.epoch, {})
        peers = peers_by_agent.setdefault(agent.id, agent.peers)
        if peers != agent.peers:
            if agent.id not in self._lost_state:
                self.record_violation(
                    f"{where}: its peers changed from {peers} to {agent.peers} within one epoch"
                )
            # Record the agent's new neighbours. Within one attempt at the computation (epoch), an agent's
            # neighbours may change only if the agent lost its state and rejoined.
            peers_by_agent[agent.id] = agent.peers
        if before is not None and before[1] == agent.incarnation and before[2] > agent.epoch:
            self.record_violation(f"{where}: was in epoch {before[2]} before")

    def _check_result(self, agent: AgentDriver, where: str) -> None:
        self._final_reports[agent.id] = dict(build_final_report(agent))
        if not (self._is_asynchronous or self._may_return_alone):  # those wait for check_final_state
            self._compare_with_lockstep(agent, where)

    @property
    def _may_return_alone(self) -> bool:
        """Whether an agent can have a result before distant members of its component have begun."""
        return may_return_alone(next(iter(self._instance.configs.values())))

    def _compare_with_lockstep(self, agent: AgentDriver, where: str) -> None:
        configs = self._component_configs(agent, where)
        if not configs:
            return
        if any(
            i not in configs[j].in_neighbours for i, config in configs.items() for j in config.in_neighbours
        ):
            return  # the one-sided link is recorded as a violation, and has no lockstep run
        reference = self._of(configs).reference_run()
        if not reference.results:
            reason, stranded = reference.broken[0], agent.protocol_instance.stranded
            if reference.stranded is None or stranded != f"agent {agent.id}: {reference.stranded}":
                self.record_violation(
                    f"{where}: ended with {stranded or 'a result'}, but in lockstep {reason}"
                )
            return
        if agent.protocol_instance.stranded is not None:
            self.record_violation(f"{where}: ended without a result: {agent.protocol_instance.stranded}")
            return
        for violation in reference.broken:
            self.record_violation(f"{where}: its component fails even in lockstep: {violation}")
        self._compare_result(agent, reference, where)

    def _component_configs(self, agent: AgentDriver, where: str) -> dict[AgentId, AgentConfig]:
        """Return the configurations of the agents in the same connected component as ``agent``.

        The search follows the neighbours that each agent considers present. It uses the attempt at the
        computation (epoch) that ``agent`` is in now.
        """
        peers_by_agent = self._peers.get(agent.epoch, {})
        group: dict[AgentId, AgentConfig] = {}
        fringe = [agent.id]
        while fringe:
            i = fringe.pop()
            if i in group:
                continue
            peers = peers_by_agent.get(i)
            if self._may_return_alone and self._world and i in self._world.lost:
                return {}  # the agent has returned without it, but those beyond it may have started over
            if peers is None:
                self.record_violation(f"{where}: has a result, but {i} never took part in that epoch")
                peers = ()
            group[i] = restrict_neighbours(self._instance.configs[i], peers)
            for j in peers:
                if i not in peers_by_agent.get(j, (i,)):
                    self.record_violation(
                        f"{where}: {i} counted {j} as present, but {j} counted {i} as absent"
                    )
                fringe.append(j)
        return dict(sorted(group.items()))

    def _of(self, configs: Mapping[AgentId, AgentConfig]) -> SimulationInstance:
        key = tuple((i, config.in_neighbours) for i, config in configs.items())
        if key not in self._references:
            instance = self._instance
            self._references[key] = SimulationInstance(
                instance.name, dict(configs), instance.workload, instance.protocol
            )
        return self._references[key]

    def all_finished_and_connected(self, world: SimulatedWorld) -> bool:
        """Return whether all agents have finished and none considers a surviving neighbour absent."""
        return world.all_finished() and all(
            j in world.lost or j in agent.peers
            for i, agent in world.agents.items()
            for j in self._instance.configs[i].in_neighbours
        )

    def check_final_state(self, world: SimulatedWorld) -> None:
        """Check that all agents finished and that their final reports are consistent."""
        for name, agent in world.agents.items():
            if unexpected := set(agent.rejected) - self.expected_drops:
                self.record_violation(f"agent {name} dropped messages as {', '.join(sorted(unexpected))}")
            if not agent.protocol_instance.finished:
                self.record_violation(f"agent {name} has left without having finished")
            elif self._may_return_alone:
                self._compare_with_lockstep(agent, f"at the end, agent {name}, round {agent.round}")
        if (problem := world.describe_disagreement()) is not None:
            self.record_violation(f"at the end: {problem}")
        links = {(i, j) for i, config in self._instance.configs.items() for j in config.in_neighbours}
        reports: Mapping[AgentId, Mapping[str, Any]] = self._final_reports
        if (scenario := self._instance.scenario) is not None:  # a user's agents need not count each other
            reports = fill_report_defaults(scenario.family, reports, scenario.graph)
        try:
            may_differ = self._is_asynchronous or self._may_return_alone
            components_from_reports(valid_reports(reports, world.lost), links, free=may_differ)
        except RunFailed as error:
            self.record_violation(f"at the end, according to the final reports: {error}")
        if self._is_asynchronous:
            agents = world.agents
            survivors = nx.Graph({i: agents.keys() & agent.peers for i, agent in agents.items()})
            for component in nx.connected_components(survivors):
                self._check_guarantees({i: agents[i] for i in sorted(component)})
            self._check_conditions(world)

    def _check_guarantees(self, agents: Mapping[AgentId, AgentDriver]) -> None:
        configs = {
            i: restrict_neighbours(self._instance.configs[i], agent.peers) for i, agent in agents.items()
        }
        stranded = [i for i, agent in agents.items() if agent.protocol_instance.stranded is not None]
        if stranded:
            if len(stranded) < len(agents) or len(agents) > 2:
                self.record_violation(f"at the end: {len(stranded)} of {len(agents)} agents have no result")
            return
        if set().union(*(agent.peers for agent in agents.values())) - set(agents):
            # The component's outcome cannot be checked, because some agents that computed it are gone.
            return
        for violation in self._instance.guarantee_check(
            configs, {i: a.result for i, a in agents.items()}, []
        ):
            self.record_violation(f"at the end, in the component of {', '.join(agents)}: {violation}")


def restrict_neighbours(config: AgentConfig, peers: tuple[AgentId, ...]) -> AgentConfig:
    """Return an agent's configuration with its neighbours restricted to ``peers``."""
    absent = tuple(j for j in sorted({*config.in_neighbours, *config.out_neighbours}) if j not in peers)
    return replace(config, in_neighbours=peers, out_neighbours=peers, absent=absent)
