"""Keep the first release's module names importable, such as ``node.part`` for ``vicinal.node.protocol.part``.

A top-level package calls ``stand_in`` when it is imported by its old name, from a checkout or from the stub
in the wheel. This module is inactive until then, so a user's own ``node`` or ``runner`` takes precedence. The
tables map to the names of version 0.1, from which ``finder`` leads to the current ones.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType
from typing import Any

# This maps each former package to the package that replaces it. Both names omit the ``vicinal.`` prefix.
FOLDERS = {
    "node.learning": "mechanisms.learning",
    "node.mechanisms": "mechanisms",
    "node.mechanisms.summary": "mechanisms.summary",
    "node.protocols": "mechanisms",
    "node.protocols.network": "mechanisms.network.protocol",
    "node.strategies": "mechanisms.strategies",
    "node.testing": "mechanisms.testing",
    "runner.check": "runner.commands.check",
    "runner.compose": "runner.commands.compose",
    "runner.deviate": "runner.commands.deviate",
    "runner.doctor": "runner.commands.doctor",
    "runner.figures": "runner.show.figures",
    "runner.page": "runner.show.page",
    "runner.reproduce": "runner.commands.reproduce",
    "runner.simulation": "runner.commands.simulate",
    "runner.sweep": "runner.commands.sweep",
}

# This maps each package to the former modules that moved into it. A module that was also renamed is written
# as ``former=new``.
MODULES = {
    "mechanisms.consensus": """
        runner.check.consensus=judge runner.consensus=judge topologies.consensus=scenario
    """,
    "mechanisms.game": """
        node.mechanisms.contract node.protocols.allocated=outcome node.protocols.free_play
        node.protocols.play
    """,
    "mechanisms.goods": """
        node.environments=optimum node.mechanisms.contraction=private_contraction
        node.mechanisms.private_goods node.mechanisms.proxies node.mechanisms.public_contraction
        node.mechanisms.public_goods node.protocols.allocate=protocol node.protocols.parameters
        runner.result=judge runner.spectrum=forecast
    """,
    "mechanisms.goods.chapter4": """
        runner.reproduce.cases runner.reproduce.curve runner.reproduce.figures
        runner.reproduce.over_broker runner.reproduce.play runner.reproduce.pool
        runner.reproduce.published runner.reproduce.verdicts runner.reproduce.yardstick=play
    """,
    "mechanisms.goods.checking": """
        runner.check.accuracy runner.check.allocation=laws runner.check.deviations runner.check.dynamics
        runner.check.planner runner.check.rebuilt=contracts_again
    """,
    "mechanisms.learning": """
        node.learning.cournot=dynamics node.learning.exponential=dynamics node.learning.fictitious=dynamics
        node.learning.k_period=dynamics
    """,
    "mechanisms.network": """
        runner.deviate.held=lies runner.simulation.networks=simulated topologies.network=scenario
    """,
    "mechanisms.network.contracts": """
        node.mechanisms.network.balance node.mechanisms.network.contract node.mechanisms.network.linear
        node.mechanisms.network.links node.mechanisms.network.multicast node.mechanisms.network.row_sums
        node.mechanisms.network.rows node.mechanisms.network.sums=link_sums
        node.mechanisms.network.unicast node.mechanisms.network.valuations
    """,
    "mechanisms.network.judging": """
        node.mechanisms.network.checks=laws node.mechanisms.network.incentives
        node.mechanisms.network.naive=naive_prices node.mechanisms.network.optimum
        node.mechanisms.network.scan node.mechanisms.network.sequential=in_one_place
        node.mechanisms.network.strategic=best_response node.mechanisms.network.weights=largest_weights
        runner.check.networks=checking runner.deviate.baseline=naive_prices runner.ending=record
        runner.equilibrium=equilibrium runner.network=judge runner.network_record=record
        runner.network_table=promises runner.simulation.ledger=capacity_in_use
    """,
    "mechanisms.network.prices": """
        node.mechanisms.network.fallback node.mechanisms.network.group_model=ring_model
        node.mechanisms.network.interior=interior_point node.mechanisms.network.linear_newton
        node.mechanisms.network.linear_taker node.mechanisms.network.multicast_newton
        node.mechanisms.network.multicast_taker node.mechanisms.network.newton
        node.mechanisms.network.newton_taker node.mechanisms.network.offsets=group_price
        node.mechanisms.network.prices=row_price node.mechanisms.network.quadratic=active_set
        node.mechanisms.network.responder=best_responder node.mechanisms.network.ring_prices=ring_price
        node.mechanisms.network.taker node.mechanisms.network.takers node.mechanisms.network.unicast_taker
    """,
    "mechanisms.network.protocol": """
        node.protocols.network.life=protocol node.protocols.network.played=step
        node.protocols.network.unwinding=leaving node.protocols.network.widths=tables
        node.protocols.network.wires=exchange
    """,
    "mechanisms.network.scenario": "topologies.network.scenario=rules topologies.network.reporting=sections",
    "mechanisms.summary": """
        node.protocols.roles=place node.protocols.scalable=protocol
        topologies.summary=family
    """,
    "mechanisms.testing": "node.testing.rest=welfare",
    "node.consensus": """
        node.consensus.averages=average node.consensus.extremum=extremes node.consensus.reach=diameter
        node.consensus.tree=spanning_tree node.consensus.truth=expected node.protocols.consensus=run
        node.protocols.free_consensus=run_freely
    """,
    "node.driver": """
        node.agent node.announcer=presence node.conversation node.free=ticks node.liveness node.membership
        node.memory=durability node.neighbours node.pacing node.restarts node.rounds node.states
        node.status node.store node.telemetry node.timekeeper node.traffic
    """,
    "node.process": """
        node.account node.connection node.host node.process=runner_line node.report node.standalone
        node.switchboard node.ticking=ticker
    """,
    "node.protocol": """
        node.combinators=in_rounds node.errors node.imports node.lockstep node.numbers node.part
        node.protocol node.protocols.free=free_run node.routes
    """,
    "node.utilities": "node.utilities.quadratic_form=quadratic node.utilities.watch=checked",
    "runner.commands": """
        runner.cli runner.completion runner.help=parser runner.observe runner.several=run_several
        runner.show runner.streams=standard_streams
    """,
    "runner.commands.check": "runner.check.common=judging runner.check.lines=judging",
    "runner.commands.deviate": "runner.deviate.lab=experiment",
    "runner.commands.doctor": "runner.doctor.network=machine",
    "runner.commands.simulate": "runner.simulate runner.simulation.report=command",
    "runner.commands.sweep": "runner.sweep.journal=finished_cells",
    "runner.judge": "runner.components runner.facts runner.guarantee",
    "runner.launch": """
        runner.chaos=faults runner.hosts=processes runner.keeper=restart_broker runner.launch
        runner.launched=progress_heard runner.start=start_message runner.storms=progress_heard
        runner.supervisor=restart_agents runner.watch=reports_heard runner.weather=link_faults
    """,
    "runner.record": """
        runner.accounts runner.directory runner.files runner.journal=events runner.ledger=receipts
        runner.lives=counters runner.record=parquet runner.recorder runner.scribe=recorder_process
    """,
    "runner.show": "runner.figures.placing runner.page.layout=placing runner.progress runner.table",
    "runner.virtual": """
        runner.fate=link_faults runner.life=simulated_agent runner.stepped=lockstep
        runner.virtual=virtual_time runner.world
    """,
    "topologies": "topologies.canvas=drawing topologies.curvature=custom",
}

FORMER = FOLDERS | {
    old: f"{folder}.{new or old.rpartition('.')[2]}"
    for folder, names in MODULES.items()
    for old, _, new in (name.partition("=") for name in names.split())
}


# Some names of a former module are missing from the module that replaces it. This table gives their current
# locations. The location ``released`` stands for the module ``functions``, which keeps the old signatures of
# functions that have changed.
NAMES = {
    "runner.check.consensus": "released:lines",
    "runner.sweep.journal": "runner.commands.sweep.finished_cells:FinishedCells=Journal",
    "runner.simulation.ledger": "mechanisms.network.judging.capacity_in_use:CapacityInUse=Ledger",
    "node.utilities.watch": "node.utilities.checked:Checked=Watch",
    "runner.watch": "runner.launch.reports_heard:ReportsHeard=Watch",
    "runner.reproduce.play": "mechanisms.goods.chapter4.play:Curved=Ended",
    "node.protocols.network.convergecast": """
        mechanisms.network.protocol.convergecast:sums_on_trees=convergecast
    """,
    "topologies.model": """
        mechanisms.goods.sections:Environment mechanisms.goods.sections:PublicEnvironment
        mechanisms.goods.sections:Mechanism mechanisms.consensus.sections:ConsensusEnvironment
        mechanisms.consensus.sections:ConsensusMechanism mechanisms.summary.family:SummaryMechanism
        mechanisms.network.scenario.sections:NetworkEnvironment
        mechanisms.network.scenario.sections:NetworkMechanism
    """,
    "topologies.network.sections": "topologies.model:FromLinks",
    "topologies.network.building": "mechanisms.network.scenario.valuations:draw_valuations",
    "topologies.network.scenario": "released:is_network released:load_network=load",
    "topologies.network.reporting": "released:locate_network",
    "runner.deviate.held": "released:Held released:Watch released:on_network",
    "topologies.summary": "released:check_rules released:check_graph released:contract",
    "runner.api": "released:judged",
    "runner.check.lines": "mechanisms.laws:measured mechanisms.laws:inapplicable mechanisms.laws:unchecked",
    "runner.consensus": "mechanisms.former_results:ConsensusResult released:judge=judge_consensus",
    "runner.network": "mechanisms.former_results:NetworkResult released:judge=judge_network",
    "runner.result": "mechanisms.former_results:RunResult released:judge",
    "runner.deviate.play": "released:is_network runner.commands.deviate.play:Outcome=Ended",
    "runner.ending": "released:last_step_of",
    "runner.equilibrium": "released:require",
    "runner.figures.placing": "released:places released:places=rings released:places=by_pivots",
    "runner.figures.series": """
        released:allocations released:prices released:taxes released:residuals released:estimates
        released:sought released:counts released:loads
    """,
    "runner.guarantee": """
        mechanisms.goods.forecast:Outlook released:outlook released:robust released:summary_outlook
    """,
    "runner.record": "runner.record.batch:Batch runner.record.batch:decode_batch",
    "runner.reproduce.command": """
        mechanisms.goods.chapter4.reproduction:report mechanisms.goods.chapter4.reproduction:record_agreed
    """,
    "runner.simulation.instances": "mechanisms.family:Workload",
    "runner.simulation.promises": """
        mechanisms.goods.simulated:allocation mechanisms.goods.simulated:free_allocation
        mechanisms.goods.simulated:share_of mechanisms.summary.simulated:summary
        mechanisms.summary.simulated:free_summary mechanisms.summary.simulated:tree_depth
        mechanisms.consensus.simulated:consensus mechanisms.consensus.simulated:free_consensus
        mechanisms.consensus.simulated:averages
    """,
}


def stand_in(name: str) -> None:
    """Install a proxy in ``sys.modules`` for a package that is being imported under its former name. The
    proxy provides the package's former contents.
    """
    sys.modules[name] = _Package(name)
    if _Finder not in sys.meta_path:
        sys.meta_path.insert(0, _Finder)


def new_name(name: str) -> str:
    """Return the name of the module that replaces a former one. If several prefixes of the dotted name
    have moved, use the longest.
    """
    head, tail = name, ""
    while head:
        if head in FORMER:
            return f"vicinal.{FORMER[head]}{tail}"
        head, dot, last = head.rpartition(".")
        tail = f"{dot}{last}{tail}"
    return f"vicinal.{name}"


class _Package(ModuleType):
    """A proxy for a former package. It provides the former submodules, and the attributes of the package
    that replaces it.

    It must be a separate object: importing a submodule sets an attribute on the package, and the successor
    may use that name for a different module.
    """

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.__path__: list[str] = []

    def __getattr__(self, name: str) -> Any:
        try:
            return import_module(f"{self.__name__}.{name}")
        except ModuleNotFoundError as error:
            if error.name != f"{self.__name__}.{name}":
                raise
        return getattr(import_module(new_name(self.__name__)), name)


class _Module(ModuleType):
    """A proxy for a former module whose contents are now spread over several modules."""

    def __getattr__(self, name: str) -> Any:
        for location in NAMES[self.__name__].split():
            module, _, names = location.partition(":")
            new, _, old = names.partition("=")
            if name == (old or new):
                return getattr(import_module(f"vicinal.{module}"), new)
        return getattr(import_module(new_name(self.__name__)), name)


class _Finder:
    """An import hook that loads a module's successor when its former name is imported."""

    @classmethod
    def find_spec(cls, name: str, path: Sequence[str] | None, target: Any = None) -> ModuleSpec | None:
        if not isinstance(sys.modules.get(name.rpartition(".")[0]), _Package):
            return None  # the parent package is not one of these proxies
        successor = _found(new_name(name))
        if successor is None:
            return None
        spec = ModuleSpec(name, cls, origin=successor.origin)  # type: ignore[arg-type]  # a class will do
        spec.submodule_search_locations = successor.submodule_search_locations
        return spec

    @staticmethod
    def create_module(spec: ModuleSpec) -> None:
        """Request an empty placeholder module, which ``exec_module`` replaces."""

    @staticmethod
    def exec_module(module: ModuleType) -> None:
        name = module.__name__
        package = hasattr(module, "__path__")
        if package:
            sys.modules[name] = _Package(name)
        else:
            sys.modules[name] = _Module(name) if name in NAMES else import_module(new_name(name))

    @staticmethod
    def get_code(name: str) -> CodeType:
        """Return the code of the module that replaces the former one, for ``python -m``."""
        loader: Any = getattr(_found(new_name(name)), "loader", None)
        code: CodeType = loader.get_code(new_name(name))
        return code


def _found(name: str) -> ModuleSpec | None:
    from importlib.util import find_spec  # slow to import, and rarely needed

    return find_spec(name)
