"""Games whose payoffs are formulas. No messages are sent, so a whole search takes milliseconds."""

import copy
import json
from dataclasses import dataclass
from typing import Annotated, Any
from unittest import mock

from pydantic import Field, TypeAdapter

import vicinal
from vicinal._studies.deviate import equilibria, input_search
from vicinal._studies.deviate.climb import Climb
from vicinal._studies.deviate.declared_domain import DeclaredDomain
from vicinal._studies.deviate.input_schema import InputSchema
from vicinal._studies.deviate.input_trials import InputTrials
from vicinal.mechanisms import Allocation, Claims, DirectMechanism
from vicinal.topologies._python_api.from_python import scenario_from_arguments

TOLERANCE = 1e-6


class Prize(DirectMechanism[Any]):
    """An agent's utility is the amount that it gets."""

    claims = Claims()

    def protocol(self, agent, report, routes):
        yield from ()
        return Allocation([1.0])

    def utility(self, private, allocation):
        return allocation[0]


class StatedLies(Prize):
    """The only lies that it states are 0 and 1234."""

    def misreport(self, private, factor):
        return 0 if factor < 1 else 1234


def limited(kind, **limits):
    return Annotated[kind, Field(**limits)]


def describe(input_type, entries):
    """Return the domain of a mechanism with this type and these true inputs."""

    class Mechanism(DirectMechanism[input_type]):
        pass

    return DeclaredDomain(InputSchema.of(Mechanism), entries)


def load(mechanism, inputs, **overrides):
    """Return the scenario in which the agents a, b, ... have these inputs."""
    private = dict(zip("abcdefghijklmnopqrstuvwxyz", inputs, strict=False))
    star = [("a", i) for i in private if i != "a"]
    overrides = {"stopping.tolerance": TOLERANCE} | overrides
    return scenario_from_arguments(star, agent=mechanism, private=private, overrides=overrides)


@dataclass
class _Outcome:
    numbers: dict
    stopped_unsatisfied: bool = False

    @property
    def passed(self):
        return True

    @property
    def stalled(self):
        return None


class FormulaGame(InputTrials):
    """Trials in which ``utilities(*reports)`` gives each agent's utility, or None for a run that fails.

    Attributes:
        profiles: the reports of all agents in each run so far.
    """

    def __init__(self, utilities, inputs, input_type=Any, mechanism=Prize, payments=()):
        super().__init__(load(mechanism, inputs))
        if input_type is not Any:
            self.domain = describe(input_type, inputs)
        self.profiles = []
        self._utilities = utilities
        self._fixed_payments = dict(zip(self.base.agents, payments, strict=False))
        self._validator = TypeAdapter(input_type)

    def _load(self, sections):
        return self._loaded

    def _replace_values(self, entries):
        for entry in entries.values():
            self._validator.validate_json(json.dumps(entry, allow_nan=False), strict=True)
        loaded = copy.copy(self.base)
        private = self.base.private | {i: {"value": entry} for i, entry in entries.items()}
        object.__setattr__(loaded, "private", private)
        return loaded

    def load_with_entry(self, agent, entry):
        return None if entry == self.entry_of(agent) else self.load_with_entries({agent: entry})

    def _run(self, loaded):
        reports = [private["value"] for private in loaded.private.values()]
        self.profiles.append(reports)
        utilities = self._utilities(*reports)
        if utilities is None:
            return None
        amounts = {i: [float(x)] for i, x in zip(loaded.private, utilities, strict=True)}
        return _Outcome({self._amounts: amounts, self._payments: self._fixed_payments})

    def try_scenario(self, loaded):
        return self._run(loaded)

    def payoff(self, result, agent):
        return result.numbers[self._amounts][agent][0] - self.read_payment(result, agent)

    def compare_with_vcg(self):
        return {}

    @property
    def tried(self):
        """The reports of a in the runs after the honest one."""
        return [reports[0] for reports in self.profiles[1:]]

    def start_climb(self, **options):
        return Climb(self, "a", self.run_honestly(), **options)

    def search_false_inputs(self, *arguments, **options):
        with mock.patch.object(input_search, "InputTrials", return_value=self):
            return vicinal.search_false_inputs(self.base, *arguments, **options)

    def find_equilibria(self, *arguments, **options):
        with mock.patch.object(equilibria, "InputTrials", return_value=self):
            return vicinal.find_equilibria(self.base, *arguments, **options)


def solitaire(utility, truth, input_type=Any, rivals=None, mechanism=Prize):
    """Return the game in which a gets ``utility(report)``. Its rivals, by default one twin, get nothing."""

    def utilities(own, *others):
        value = utility(own)
        return None if value is None else [value] + [0] * len(others)

    return FormulaGame(utilities, [truth, *(rivals or [truth])], input_type, mechanism)


def finish(steps):
    """Run a generator to its end, and return its value."""

    def with_value():
        yield (yield from steps)

    return list(with_value())[-1]
