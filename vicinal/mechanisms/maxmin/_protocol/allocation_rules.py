"""Compute the allocations of both maxmin mechanisms centrally, from the links that agents claim to need.

Source: Plaut, "Optimal Nash equilibria for bandwidth allocation", section 6. A report is a set of links.
"""

from collections import Counter
from collections.abc import Collection, Mapping

type LinkSet = frozenset[str]


def min_capacity_per_user(supplies: Mapping[str, float], reports: Collection[LinkSet]) -> float:
    """Divide each link's capacity by the number of agents that claim to need it, and return the smallest
    result. Return 0 if no link is claimed.

    Every agent gets this amount. Leaving the surplus unallocated makes truthful reports a dominant strategy.
    """
    counts = Counter(link for report in reports for link in report)
    return min((supplies[link] / count for link, count in counts.items()), default=0.0)


def allocate_from_own_reports(
    supplies: Mapping[str, float], reports: Mapping[str, LinkSet]
) -> dict[str, float]:
    """Return each agent's bandwidth under Plaut's mechanism 1, in which agents report only their
    own needs.
    """
    bandwidth = min_capacity_per_user(supplies, reports.values())
    return {i: bandwidth if report else 0.0 for i, report in reports.items()}


def allocate_from_cross_reports(
    supplies: Mapping[str, float], reports: Mapping[str, Mapping[str, LinkSet]]
) -> dict[str, float]:
    """Return each agent's bandwidth under Plaut's mechanism 2, in which each of the n agents reports
    everyone's needs.

    An agent loses 1/n of its amount for each agent whose self-report it contradicts. It gets nothing if it
    claims that another agent needs more links than that agent reports.
    """
    self_reports = {i: claims[i] for i, claims in reports.items()}
    accusers = {i for i, claims in reports.items() if any(self_reports[k] < claims[k] for k in self_reports)}
    amounts = allocate_from_own_reports(
        supplies, {i: report for i, report in self_reports.items() if i not in accusers}
    )
    contradictions = {
        i: sum(claims[k] != self_reports[k] for k in self_reports) for i, claims in reports.items()
    }
    return {
        i: (1.0 - contradictions[i] / len(self_reports)) * amounts[i] if i in amounts else 0.0
        for i in self_reports
    }
