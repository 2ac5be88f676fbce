"""Run copies of a scenario in which one agent enters a false input, and score them by the true inputs."""

import copy
import inspect
import json
import math
import time
import traceback
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._caller.request import limits as _limits
from vicinal._studies.deviate.cpu_limit import CpuLimit, CutOff
from vicinal._studies.deviate.declared_domain import DeclaredDomain
from vicinal._studies.deviate.input_schema import InputSchema
from vicinal._studies.deviate.interrupts import is_interrupt
from vicinal.errors import RunFailed, UserError
from vicinal.interface._false_inputs.input_changes import (
    approach_rivals,
    collect_numbers,
    list_changes,
    overshoot_rivals,
    scale_whole_number_lists,
    spread_over_range,
)
from vicinal.interface._false_inputs.input_domain import breaks_ranking, has_foreign_sign
from vicinal.interface._false_inputs.input_reshaping import reshape_input
from vicinal.interface._judging.unmet_assumptions import UNMET_ASSUMPTIONS
from vicinal.interface._run_data.json_values import flatten_numbers
from vicinal.interface.direct import DirectMechanism, MisreportDeviations, instantiate_mechanism
from vicinal.interface.environment import Environment
from vicinal.interface.errors import Invalid
from vicinal.interface.mechanism import PRIVATE_INPUTS
from vicinal.node._user_code.source_files import is_bundled
from vicinal.runner._modes.unrecorded_run import run_unrecorded
from vicinal.topologies import ScenarioError
from vicinal.topologies._sections.overrides import to_builtin_types
from vicinal.topologies.scenario import resolve_scenario

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal.topologies import LoadedScenario

# How many of the scenario's own numbers an agent tries, and how many numbers next to those of its rivals.
_LISTED_NUMBERS = 8
_RIVAL_NUMBERS = 12
# A trial of a user's mechanism is cut off after this multiple of the honest run's CPU time, but not before
# these seconds, which leave time for an import or for filling a cache. Both are arbitrary.
CUT_OFF_FACTOR = 100
MIN_CUT_OFF_SECONDS = 10.0


def states_its_lies(mechanism: object) -> bool:
    """Return whether a user's one-class mechanism states which misreports are possible, by overriding
    ``misreport`` or ``deviations``.
    """
    if not isinstance(mechanism, DirectMechanism) or is_bundled(mechanism):
        return False
    has_own_model = type(mechanism.deviations) is not MisreportDeviations
    return has_own_model or type(mechanism).misreport is not DirectMechanism.misreport


def _find_utility_error(mechanism: object, error: BaseException | None) -> str | None:
    """Return the name of the exception behind a failed run, if it arose in the class's ``utility``."""
    if not isinstance(mechanism, DirectMechanism):
        return None
    code = getattr(inspect.unwrap(mechanism.utility), "__code__", None)
    while error is not None:
        if any(frame.f_code is code for frame, _ in traceback.walk_tb(error.__traceback__)):
            return type(error).__name__
        error = error.__context__
    return None


class InputTrials:
    """Runs copies of a scenario in which one agent's entry differs, and scores them by the true inputs.

    Entries are changed in the scenario, so a false input passes the same validation as any other. Only for an
    environment without an ``agent_table`` are the private inputs changed directly.

    Attributes:
        base: the scenario with the present entries. They are the true ones, except after ``with_entry``.
        is_direct: whether the mechanism is a ``DirectMechanism`` whose inputs the scenario lists.
        states_its_lies: whether it also overrides ``misreport`` or ``deviations``.
        domain: what an input may be. It is None for a bundled mechanism, and if the user's mechanism or
            environment chooses the misreports.
        cut_off_seconds: the CPU time after which a trial of a user's mechanism is cut off.
        last_utility_error: what the class's ``utility`` raised in the latest trial, or None.
        utility_failures: that error for each declared value that caused one, by the value as it is shown.
    """

    def __init__(self, loaded: LoadedScenario, stopped: Callable[[], bool] = lambda: False) -> None:
        outcome = loaded.family.outcome
        if outcome is None or outcome.allocation is None:
            name = loaded.spec.mechanism.name
            raise UserError(f"{loaded.path}: {name} has no payoffs; expected a scenario that allocates")
        if loaded.spec.synchrony.mode == "free":
            raise UserError(f'{loaded.path}: synchrony.mode = "free"; expected "rounds" for the search')
        self._amounts = outcome.allocation.key
        self._payments = outcome.payment and outcome.payment.key
        self._loaded = loaded
        self._game = loaded.game()
        self._environment = loaded.environment
        self._stopped = stopped
        self.is_direct = (
            isinstance(loaded.family, DirectMechanism) and loaded.environment.kind == PRIVATE_INPUTS
        )
        self._sections: dict[str, Any] = loaded.explicit_sections() | {"record": {"every": 0}}
        self._sections.pop("faults", None)
        self.base = self._load(copy.deepcopy(self._sections))
        table = self._environment.agent_table
        self._path = table.split(".") if table else []
        self._entries = self._find_table(self._sections) or {}
        if not self._entries.keys() & set(loaded.agents):
            self._path = []
            self._entries = loaded.private
        self._true_entries = self._entries
        self._is_bundled = is_bundled(loaded.family)
        self.states_its_lies = self.is_direct and states_its_lies(loaded.family)
        self.domain: DeclaredDomain | None = None
        if self._may_change_lists() and not self.states_its_lies:
            schema = InputSchema.of(type(loaded.family)) if self.is_direct else InputSchema({}, {})
            self.domain = DeclaredDomain(schema, list(self._true_entries.values()))
        self.last_utility_error: str | None = None
        self.utility_failures: dict[str, str] = {}
        self._cpu_limit = CpuLimit()
        self.cut_off_seconds = MIN_CUT_OFF_SECONDS

    def with_entry(self, agent: str, entry: object) -> InputTrials:
        """Return the trials that start from another, valid entry of one agent, and score by the truth."""
        loaded = self.load_with_entry(agent, entry)
        assert loaded is not None
        trials = copy.copy(self)
        trials.base = loaded
        trials._entries = self._entries | {agent: entry}
        return trials

    def _load(self, sections: dict[str, Any]) -> LoadedScenario:
        return resolve_scenario(self._loaded.path, "{}", sections, {}, code_folders=self._loaded.code_folders)

    def _find_table(self, sections: dict[str, Any]) -> dict[str, Any] | None:
        table: Any = sections
        for key in self._path:
            table = table.get(key) if isinstance(table, dict) else None
        return table if self._path and isinstance(table, dict) else None

    @property
    def is_users_mechanism(self) -> bool:
        return not self._is_bundled

    def name_of(self, agent: str) -> str:
        return self.base.labels.get(agent, agent)

    def has_entry(self, agent: str) -> bool:
        """Return whether the agent has an input. In a one-class mechanism, None is an input too."""
        return self.is_direct or self.entry_of(agent) is not None

    def measure_largest_number(self) -> float:
        """Return the size of the largest number in any present or true entry."""
        return max(map(abs, collect_numbers([self._entries, self._true_entries])), default=0.0)

    def entry_of(self, agent: str) -> object:
        return self._entries.get(agent)

    def true_entry_of(self, agent: str) -> object:
        return self._true_entries.get(agent)

    def list_false_values(self, agent: str, entry: object) -> dict[str, object]:
        """Return the values of an entry that differ from the agent's true ones, by the keys to show."""
        true_entry = self.true_entry_of(agent)
        name = ""
        if self._path and not isinstance(true_entry, dict):
            name = self._path[-1].replace("values", "value").replace("agents", "")
        return list_changes(true_entry, entry, name)

    def has_foreign_sign(self, entry: object) -> bool:
        """Return whether a number of the entry has a sign that no true input has."""
        return has_foreign_sign(entry, list(self._true_entries.values()))

    def breaks_ranking(self, entry: object) -> bool:
        """Return whether the entry has something else where the true inputs have a ranking."""
        return breaks_ranking(entry, list(self._true_entries.values()))

    def list_candidates(self, agent: str, entry: object, factor: float) -> list[object]:
        """Return the false entries near ``entry``. An agent with a single number also tries the nearest
        numbers of the scenario, because a mechanism may accept only certain values, such as its types.
        """
        candidates = list(self._environment.vary_entry(self._game, agent, entry, factor))
        if isinstance(entry, int | float):
            listed = collect_numbers([self._sections["environment"], self._sections["mechanism"]])
            others = {other for other in listed if type(other) is type(entry)} - {entry}
            candidates += sorted(others, key=lambda other: (abs(other - entry), other))[:_LISTED_NUMBERS]
        return candidates

    def list_rival_candidates(self, agent: str) -> list[object]:
        """Return the false entries that just pass, or just fail to pass, the nearest rivals. Bundled markets
        have none, because their outcomes change smoothly.
        """
        if not self.is_direct and self._is_bundled:
            return []
        rivals = [entry for i, entry in self._entries.items() if i != agent]
        public = list(collect_numbers(self._sections["mechanism"]))
        return approach_rivals(self.entry_of(agent), rivals, public)[:_RIVAL_NUMBERS]

    def list_distant_candidates(self, agent: str) -> list[object]:
        """Return the false entries that scaling does not reach. Only a user's one-class mechanism has any."""
        if not self.is_direct or self._is_bundled:
            return []
        return overshoot_rivals(self.entry_of(agent), list(self._entries.values()))

    def list_grid_candidates(self, agent: str, fraction: float) -> list[object]:
        """Return the false entries at one point of the grid, which ``fraction`` crosses from 0 to 1. For an
        environment that chooses the candidates, it is a grid of the factors from 1 to 2.
        """
        entry = self.entry_of(agent)
        if type(self._environment).vary_entry is not Environment.vary_entry:
            return self.list_candidates(agent, entry, 1 + fraction)
        candidates = spread_over_range(entry, list(self._entries.values()), fraction)
        return [new for new in candidates if not (self.breaks_ranking(new) or self.has_foreign_sign(new))]

    def list_reshaped_candidates(self, entry: object) -> list[object]:
        """Return the false entries that differ from ``entry`` in more than a number. Only a user's mechanism
        has any, and only if its environment does not choose the candidates.
        """
        return reshape_input(entry, list(self._true_entries.values())) if self._may_change_lists() else []

    def list_scaled_candidates(self, entry: object, factor: float) -> list[object]:
        """Return the false entries in which a list of whole numbers is scaled as a whole. The same mechanisms
        have them as have reshaped ones.
        """
        return list(scale_whole_number_lists(entry, factor)) if self._may_change_lists() else []

    def list_stated_lies(self, agent: str) -> list[object]:
        """Return what an overridden ``misreport`` makes of the true entry, at the default factors."""
        if not self.states_its_lies or type(self._loaded.family.deviations) is not MisreportDeviations:
            return []
        mechanism = instantiate_mechanism(self._game.rules)
        true_entry = self._game.private[agent]["value"]
        false_inputs = []
        for factor in MisreportDeviations().strategies["scale"].sizes:
            try:
                false_input = to_builtin_types(mechanism.misreport(copy.deepcopy(true_entry), factor))
                false_inputs.append(json.loads(json.dumps(false_input, allow_nan=False)))
            except (Exception, SystemExit) as error:
                if not self._is_refusal(error):
                    raise
        return [false_input for false_input in false_inputs if false_input != true_entry]

    def _may_change_lists(self) -> bool:
        return not self._is_bundled and type(self._environment).vary_entry is Environment.vary_entry

    def can_lie(self, agent: str) -> bool:
        entry = self.entry_of(agent)
        if self.can_change_numbers(agent) or self.list_reshaped_candidates(entry):
            return True
        if self.list_distant_candidates(agent):  # scaling leaves 0.0 as it is
            return True
        return bool(self.list_stated_lies(agent)) if self.domain is None else self.domain.has_choices(entry)

    def can_change_numbers(self, agent: str) -> bool:
        entry = self.entry_of(agent)
        return entry is not None and bool(
            self.list_candidates(agent, entry, 2.0) or self.list_rival_candidates(agent)
        )

    def load_with_entry(self, agent: str, entry: Any) -> LoadedScenario | None:
        """Return the scenario with this entry, or None if it is refused or changes public information."""
        if not self._path:
            loaded = copy.copy(self.base)
            object.__setattr__(loaded, "private", self.base.private | {agent: entry})
            return loaded
        try:
            loaded = self._replace_values({agent: entry}) if self.is_direct else self._reload(agent, entry)
        except (Exception, SystemExit) as error:
            if self._is_refusal(error):
                return None
            raise
        is_private = loaded.private[agent] != self.base.private[agent] and loaded.rules == self._game.rules
        return loaded if is_private else None

    def load_with_entries(self, entries: dict[str, object]) -> LoadedScenario | None:
        """Return a one-class mechanism's scenario with several agents' entries, or None if it is refused."""
        try:
            return self._replace_values(entries)
        except (Exception, SystemExit) as error:
            if self._is_refusal(error):
                return None
            raise

    def _reload(self, agent: str, entry: object) -> LoadedScenario:
        sections = copy.deepcopy(self._sections)
        table = self._find_table(sections)
        assert table is not None
        table.update(copy.deepcopy(self._entries | {agent: entry}))
        return self._load(sections)

    def _replace_values(self, entries: dict[str, object]) -> LoadedScenario:
        """Validate only the inputs. Loading the user's code again would take longer than the run."""
        base = self.base
        section = base.spec.environment.model_copy(update={"values": self._entries | entries})
        scenario = base.spec.model_copy(update={"environment": section})
        base.family.check(scenario)
        return replace(base, spec=scenario, private=base._build_inputs(scenario))

    def _is_refusal(self, error: BaseException) -> bool:
        """Return whether an error only shows that a false input is unusable. A user's code may raise anything
        for an input that it does not expect, or call ``sys.exit``.
        """
        expected = (UserError, ScenarioError, Invalid, RunFailed, ValueError, ArithmeticError)
        return isinstance(error, expected) or not (self._is_bundled or is_interrupt(error))

    def _run(self, loaded: LoadedScenario) -> Result:
        return run_unrecorded(loaded, lockstep=True, stopped=self._stopped, warn=None)

    def run_honestly(self) -> Result:
        """Return the run with the true inputs, and set the trials' time limit by it."""
        _limits.require_within_limits(self.base, _limits.ExecutionMode("lockstep", recorded=False))
        began = time.process_time()
        honest = self._run(self.base)
        self.cut_off_seconds = max(MIN_CUT_OFF_SECONDS, CUT_OFF_FACTOR * (time.process_time() - began))
        return honest

    def try_scenario(self, loaded: LoadedScenario) -> Result | None:
        """Return the result of a run, or None if it is refused or its outcome does not count.

        Raises:
            CutOff: if a user's mechanism computes for more than ``cut_off_seconds``.
        """
        self.last_utility_error = None
        try:
            with np.errstate(all="ignore"):
                if self._is_bundled:
                    result = self._run(loaded)
                else:
                    result = self._cpu_limit.call(lambda: self._run(loaded), self.cut_off_seconds)
        except (Exception, SystemExit) as error:
            if self._is_refusal(error):
                self.last_utility_error = _find_utility_error(loaded.family, error)
                return None
            raise
        return result if self.outcome_counts(result) else None

    def outcome_counts(self, result: Result) -> bool:
        """Return whether the agents get the outcome of a run. That of a one-class mechanism counts even if it
        breaks the class's claims. An unmet assumption is a fault of the scenario, and not of the outcome.
        """
        if self.is_direct:
            return not (result.stopped_unsatisfied or result.stalled)
        return result.passed or UNMET_ASSUMPTIONS in result.numbers

    def read_allocation(self, result: Result) -> dict[str, Any]:
        """Return the allocation of each agent that has one."""
        amounts = result.numbers[self._amounts]
        if self.is_direct:
            return {i: flatten_numbers(x) or [] for i, x in amounts.items()}
        return {i: x for i, x in amounts.items() if x}

    def read_payment(self, result: Result, agent: str) -> float:
        return float(result.numbers[self._payments].get(agent, 0.0)) if self._payments else 0.0

    def payoff(self, result: Result, agent: str) -> float:
        """Return the agent's true utility minus its payment, or minus infinity if it has no utility."""
        amounts = {i: x for i, x in result.numbers[self._amounts].items() if x or i == agent}
        if self.is_direct:
            amounts = {agent: flatten_numbers(amounts[agent]) or []}
        try:
            with np.errstate(all="ignore"):
                value = self._environment.value_after_misreport(self._game, agent, amounts)
        except NotImplementedError as error:
            raise UserError(f"{self.base.path}: {error}; the search needs the agents' utilities") from None
        except (Exception, SystemExit) as error:
            if self._is_refusal(error):  # the allocation lies outside the utility's domain
                return -math.inf
            raise
        return value - self.read_payment(result, agent) if math.isfinite(value) else -math.inf

    def measure_welfare(self, result: Result) -> float:
        """Return the sum of the agents' true utilities, minus the cost of the allocation."""
        environment = self._environment
        amounts = self.read_allocation(result)
        if type(environment).value_after_misreport is Environment.value_after_misreport:
            return environment.welfare(self._game, amounts)
        values = [environment.value_after_misreport(self._game, i, amounts) for i in amounts]
        return math.fsum(values) - environment.allocation_cost(self._game, amounts)

    def measure_optimal_welfare(self) -> float | None:
        """Return the largest welfare for the true inputs, or None if it is unknown."""
        optimum = self._environment.optimum(self._game)
        return None if optimum is None else self._environment.welfare(self._game, optimum)

    def measure_stake(self, result: Result, agent: str) -> float:
        """Return the size of the agent's utility plus the size of its payment."""
        payment = self.read_payment(result, agent)
        return abs(self.payoff(result, agent) + payment) + abs(payment)

    def estimate_error(self, result: Result, agent: str) -> float:
        """Return the possible error of the agent's payoff, given the accuracy that the scenario asks for."""
        scale = self.measure_stake(result, agent) + float(result.numbers.get("payment_scale", 0.0))
        return self.base.spec.stopping.tolerance * scale

    def compare_with_vcg(self) -> dict[str, float]:
        """Return each agent's market tax minus its VCG tax, or nothing unless the scenario has market
        payments and would also run with VCG payments.
        """
        if getattr(self.base.spec.mechanism, "payments", None) not in (None, "market"):
            return {}
        sections = copy.deepcopy(self._sections)
        sections["mechanism"]["payments"] = "vcg"
        try:
            result = self.try_scenario(self._load(sections))
        except ScenarioError, CutOff:
            return {}
        if result is None or "market_taxes" not in result.numbers:
            return {}
        return {i: tax - result.numbers["taxes"][i] for i, tax in result.numbers["market_taxes"].items()}
