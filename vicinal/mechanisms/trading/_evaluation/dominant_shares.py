"""Central computation of dominant resource fairness, used as the reference solution.

An agent's dominant share is the largest fraction of any one supply that it uses.
"""

from collections.abc import Mapping


def dominant_share_per_job(supplies: Mapping[str, float], demand: Mapping[str, float]) -> float:
    """Return one job's dominant share: the largest fraction of any link's capacity that the job uses."""
    return max((amount / supplies[link] for link, amount in demand.items()), default=0.0)


def allocate_dominant_fair_jobs(
    supplies: Mapping[str, float], demands: Mapping[str, Mapping[str, float]]
) -> dict[str, float]:
    """Return each agent's number of jobs under dominant resource fairness. ``demands`` gives, for each agent,
    how much of each link one job needs.
    """
    speed = {i: 1.0 / dominant_share_per_job(supplies, demand) for i, demand in demands.items() if demand}
    jobs, left = dict.fromkeys(demands, 0.0), dict(supplies)
    while speed:
        drain: dict[str, float] = {}
        for i, rate in speed.items():
            for link, amount in demands[i].items():
                drain[link] = drain.get(link, 0.0) + rate * amount
        step, first = min((left[link] / rate, link) for link, rate in drain.items())
        for link, rate in drain.items():
            left[link] = max(left[link] - step * rate, 0.0)
        for i, rate in speed.items():
            jobs[i] += step * rate
        speed = {i: rate for i, rate in speed.items() if first not in demands[i]}
    return jobs
