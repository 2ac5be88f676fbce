"""Random APEX instances for ``vicinal simulate``, and the checks on their results."""

from collections.abc import Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING

from vicinal._results.judge.simulated_run import find_failed_checks
from vicinal.interface.game import Workload
from vicinal.mechanisms.apex._evaluation.judge import TALLY_CHECK
from vicinal.mechanisms.apex._protocol.schema import typed_rules

if TYPE_CHECKING:
    import random

    import networkx as nx

    from vicinal._results.judge.simulated_run import MeasurementRounds
    from vicinal.interface.game import PrivateInput, Rules
    from vicinal.mechanisms.apex._protocol.agent import ApexResult
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId


def _sample_vote(graph: nx.DiGraph, rng: random.Random) -> tuple[Rules, dict[str, PrivateInput]]:
    is_large, alternatives = len(graph) > 31, rng.randint(2, 5)
    rules: Rules = {
        "mechanism": "apex-voting",
        "life": "vicinal.mechanisms.apex._protocol.voting:voting",
        "rounds": rng.randint(1, 20) if is_large else rng.randint(1, 30),
        "budget": rng.choice((1.0, 0.5)),
        "cap": 50.0,
        "rule": rng.choice(("add", "mult", "rem", "dual", "root")),
        "lag": 50 if is_large else rng.choice((1, 1, 2, 5, 20)),
        "draw": rng.randrange(10),
        "stopping": {"tolerance": 1e-6},
        "revision": 2,
    }
    scores = {i: [rng.random() for _ in range(alternatives)] for i in sorted(graph)}
    return rules, {i: {"family": "scores", "scores": row} for i, row in scores.items()}


def _sample_assignment(
    name: str, graph: nx.DiGraph, rng: random.Random
) -> tuple[Rules, dict[str, PrivateInput]]:
    agents, is_large = sorted(graph), len(graph) > 10
    rules: Rules = {
        "mechanism": name,
        "life": "vicinal.mechanisms.apex._protocol.assignment_protocol:placing",
        "rounds": rng.randint(1, 6) if is_large else rng.randint(1, 30),
        "budget": 1.0,
        "cap": 50.0,
        "rule": rng.choice(("add", "mult", "rem", "pace")),
        "lag": 50 if len(graph) > 31 else rng.choice((1, 2, 20)),
        "draw": rng.randrange(10),
        "stopping": {"tolerance": 1e-6},
        "revision": 2,
    }
    # Scores are integers from 0 to 4, so that many assignments tie.
    if name == "apex-allocation":
        return rules, {
            i: {"family": "scores", "scores": _sample_integer_scores(rng, len(agents))} for i in agents
        }
    first_side = rng.sample(agents, rng.randint(1, len(agents) - 1))
    sides = [sorted(first_side), [i for i in agents if i not in first_side]]
    return rules, {
        i: {
            "family": "scores",
            "scores": _sample_integer_scores(rng, len(sides[i in first_side])),
            "sides": sides,
        }
        for i in agents
    }


def _sample_integer_scores(rng: random.Random, count: int) -> list[float]:
    return [float(rng.randint(0, 4)) for _ in range(count)]


def check_simulated_results(
    configs: Mapping[AgentId, AgentConfig], results: Mapping[AgentId, ApexResult], records: MeasurementRounds
) -> Iterator[str]:
    """Check the results of a simulated run. Yield an error message if the agents miscounted the group, if
    their outcomes differ, or if a check other than ``tally`` fails.
    """
    first = next(iter(results.values()))
    if first.agents != len(configs):
        yield f"N = {first.agents}, expected {len(configs)}"
    shared = typed_rules(next(iter(configs.values())).rules)["mechanism"] == "apex-voting"
    for name in ("mark", "beta", "play_rounds", *(("drawn", "allocation") if shared else ())):
        if len(values := {getattr(result, name) for result in results.values()}) > 1:
            yield f"agents differ in {name}: {sorted(values)}"
    if first.alarm is not None:
        yield f"an alarm although all agents were honest: {first.alarm}"
    # The instances test the protocol with a few rounds of arbitrary bidding rules. Those may invert a tally
    # although every agent worked correctly.
    yield from (
        x for x in find_failed_checks(configs, results, records) if not x.startswith(f"{TALLY_CHECK}:")
    )


VOTING_WORKLOAD = Workload(_sample_vote, check_simulated_results)
ALLOCATION_WORKLOAD = Workload(partial(_sample_assignment, "apex-allocation"), check_simulated_results)
MATCHING_WORKLOAD = Workload(partial(_sample_assignment, "apex-matching"), check_simulated_results)
