"""The neighbour averaging benchmark as a user's protocol function, and as an async agent.

The job's options are ``hosts``, the scenario keys in ``overrides``, and ``is_async``.
"""

import tempfile
from typing import TYPE_CHECKING, Any

import vicinal
from benchmarks.peers import work
from vicinal.mechanisms import Say

if TYPE_CHECKING:
    from collections.abc import Generator


def average(config: Any) -> Generator[Say, Any, dict[str, Any]]:
    """Average with the neighbours, and return the same data as ``Node.result``."""
    me, job = config.agent, config.rules
    weights = work.compute_weights(me, job)
    own_weight = 1 - sum(weights.values())
    x = work.initial_vector(me)
    total = 0.0
    meter = work.Meter(job) if me == 0 else None
    for round_ in range(work.count_all_rounds(job)):
        if meter is not None:
            meter.note_round(round_)
        heard = yield Say(x)
        x = sum((weights[j] * theirs for j, theirs in heard.broadcasts.items()), own_weight * x)
        total += x.item(0)
    return {"agent": me, "x": x.tolist(), "total": total, "figures": meter and meter.figures}


async def average_async(node: Any) -> dict[str, Any]:
    """Average with the neighbours, and return ``Node.result``."""
    logic = work.Node(node.id, node.rules)
    outgoing = logic.start()
    # A broadcast would cross between two hosts once for all receivers, and mango sends to each.
    sends_to_each = node.rules["complete"]
    while True:
        for message in outgoing:
            if sends_to_each:
                for neighbour in node.neighbours:
                    node.send(neighbour, message)
            else:
                node.broadcast(message)
        if logic.done:
            break
        sender, (round_, vector) = await node.receive()
        outgoing = logic.hear(sender, round_, vector)
    return logic.result()


def run_agents(job: work.Job) -> list[dict[str, Any]]:
    """Run the job, and return the agents' results."""
    edges = work.list_edges(job)
    overrides = job.get("overrides", {})
    rules = {key: job[key] for key in ("agents", "rounds", "processes")}
    rules["complete"] = job.get("complete", False)
    options = (
        {"agent": average_async, "duration": work.TIMEOUT} if job.get("is_async") else {"agent": average}
    )
    with tempfile.TemporaryDirectory() as folder:
        options |= {"hosts": job.get("hosts"), "overrides": overrides, "out": f"{folder}/run"}
        result = vicinal.run(edges, rules=rules, **options)
        return list(result.values.values())


if __name__ == "__main__":
    job = work.read_job()
    work.print_figures(job, run_agents(job))
