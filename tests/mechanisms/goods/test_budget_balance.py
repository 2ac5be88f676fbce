"""Test the budget balance check that is applied to a run's result."""

from dataclasses import replace

import numpy as np

from tests.runner.results import result_of
from vicinal._results.judge.result import evaluate_reports
from vicinal._results.judge.run_statistics import RunReports
from vicinal.mechanisms.goods._protocol.agent import allocate
from vicinal.node.protocol import lockstep
from vicinal.runner._modes import lockstep as stepped
from vicinal.topologies import load_scenario


def test_zero_taxes_count_as_balanced_despite_rounding():
    """Test that the budget counts as balanced if all taxes are rounding noise, as with identical agents."""
    assert result_of(tax_sum=3e-16, tax_scale=3e-16).passed
    assert not result_of(tax_sum=1.0, tax_scale=2.0).passed
    assert result_of(tax_sum=1.0, tax_scale=2.0, guaranteed=False).passed


def test_equivocating_in_the_last_message_fails_the_guarantee():
    """Test that a run fails if an agent sends one neighbour an altered last message. The alteration changes
    that neighbour's tax but no allocation.
    """
    loaded = load_scenario("ring-12")
    configs = loaded.parts("test")
    liar, victim = "a05", "a04"
    last = lockstep.run({i: allocate(config) for i, config in configs.items()}, _hears(configs)).rounds - 1

    def lying(config, extra):
        protocol = allocate(config)
        say, round_ = next(protocol), 0
        while True:
            heard = yield say
            if round_ == last:
                message, side = heard.messages[liar]
                twisted = np.array(message)
                twisted[0] += extra
                heard = replace(heard, messages={**heard.messages, liar: (twisted, side)})
            try:
                say, round_ = protocol.send(heard), round_ + 1
            except StopIteration as stop:
                return stop.value

    verdicts = {}
    for extra in (0.0, 5.0):
        protocols = {
            i: lying(config, extra) if i == victim else allocate(config) for i, config in configs.items()
        }
        ended = lockstep.run(protocols, _hears(configs))
        reports = {
            name: stepped.build_lockstep_report(config, ended.results[name], ended.rounds, 0)
            for name, config in configs.items()
        }
        verdicts[extra] = evaluate_reports(loaded, RunReports("test", "lockstep", reports, 1.0))
    honest, lied = verdicts.values()
    assert lied.allocation == honest.allocation
    assert honest.passed
    assert not lied.passed
    assert lied.imbalance > 0.1
    assert lied.verdict.startswith("taxes ")


def _hears(configs):
    return {i: config.in_neighbours for i, config in configs.items()}
