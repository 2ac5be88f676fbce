"""The values of ``mechanism.payments``, and the choice of the plugin that implements one."""

from functools import cache
from typing import TYPE_CHECKING

from vicinal.interface import plugins
from vicinal.node._user_code.imports import import_object

if TYPE_CHECKING:
    from vicinal.interface.mechanism import Mechanism
    from vicinal.topologies.model import Scenario

VCG_RULES = ("vcg", "vcg-balanced")
VCG_MECHANISMS = "private-goods, public-goods, summary, unicast and clearing"


def select_payment_rule(mechanism: Mechanism, rule: object) -> Mechanism:
    """Return the mechanism with VCG payments if ``rule`` asks for them, and otherwise unchanged."""
    if isinstance(rule, str) and rule in VCG_RULES and mechanism._vcg_plugin is not None:
        return _add_vcg_payments(mechanism, mechanism._vcg_plugin)
    return mechanism


def load_scenario_mechanism(spec: Scenario) -> Mechanism:
    """Return the mechanism that a scenario names, with the payments that it asks for."""
    rule = getattr(spec.mechanism, "payments", None)
    return select_payment_rule(plugins.load_mechanism(spec.mechanism.name), rule)


@cache
def _add_vcg_payments(mechanism: Mechanism, path: str) -> Mechanism:
    plugin: Mechanism = import_object(path)(mechanism)
    return plugin
