"""Build the scenario for ``vicinal decide`` from files of preferences.

``build_voting_scenario``, ``build_allocation_scenario`` and ``build_matching_scenario`` take the parsed
arguments, append notices to ``notes``, and return the scenario's sections.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from vicinal.interface.errors import format_for_error, format_got, format_name_list, invalid
from vicinal.interface.suggestions import did_you_mean
from vicinal.mechanisms.apex._forms.acceptable_outcomes import count_placeable, find_dominated
from vicinal.mechanisms.apex._forms.capacities import parse_capacities
from vicinal.mechanisms.apex._scenario.preferences import read_preferences
from vicinal.mechanisms.apex._scenario.stated_ranks import NO_ITEM, rank_choices
from vicinal.topologies._files.naming import assign_agent_ids, replace_control_characters
from vicinal.topologies._files.table_loading import index_by_normalised_name, normalise_name

if TYPE_CHECKING:
    from argparse import Namespace

    from vicinal.mechanisms.apex._scenario.preferences import Preferences

_DEFAULT_ROUNDS = 2000
# From this many agents, a lottery over items or partners starts with a notice that it is slow.
_MANY_AGENTS = 100


def build_voting_scenario(arguments: Namespace, notes: list[str]) -> dict[str, object]:
    """Return a scenario that chooses one alternative for all voters."""
    preferences = read_preferences(arguments.files[0], arguments, notes)
    environment: dict[str, object] = {"kind": "alternatives", "alternatives": list(preferences.names)}
    if preferences.ticks:
        ids = assign_agent_ids(sorted(preferences.scores))
        environment["stated_ranks"] = {ids[i]: ticks for i, ticks in preferences.ticks.items()}
    if arguments.rule != "total" and (dominated := find_dominated(preferences.scores.values())):
        environment["excluded"] = names = [preferences.names[k] for k in dominated]
        notes.append(
            f"{format_name_list(names)} cannot win: another alternative is as good for all voters, "
            "and better for some"
        )
    # Run the bidding rounds one after another (lag 1). Overlapping rounds would hide network latency, but
    # there is none, because all agents run in one process. Overlapping would only raise the agents' regret,
    # by making them bid on older information.
    return _assemble_scenario(
        preferences.scores, environment, {"name": "apex-voting", "rule": "steady", "lag": 1}
    )


def build_allocation_scenario(arguments: Namespace, notes: list[str]) -> dict[str, object]:
    """Return a scenario that gives each agent at most one item."""
    capacity_options = parse_capacities(arguments.capacity, arguments.encoding, arguments.sheet)
    preferences = read_preferences(arguments.files[0], arguments, notes, capacities=capacity_options)
    items, scores = list(preferences.names), preferences.scores
    capacities = capacity_options.count_places(items, len(scores), notes)
    forbidden = _collect_forbidden_pairs(arguments, preferences.unranked, scores, items)
    ids = assign_agent_ids(sorted(scores))
    stated = {
        ids[i]: rank_choices(dict(zip(items, row, strict=True)), preferences.unranked[i], items)
        for i, row in scores.items()
    }
    nothing = {name: _score_below_worst(row) for name, row in scores.items()}
    environment = {"items": items, "capacities": capacities, "stated_ranks": stated, **forbidden}
    scores = _add_item_for_nothing(environment, scores, nothing, notes)
    # Double the rounds if there are more items than agents. With many items, adjacent ranks differ little in
    # utility, so bids need longer to rise to their final level.
    rounds = 2 * _DEFAULT_ROUNDS if len(preferences.names) > len(scores) else _DEFAULT_ROUNDS
    _announce_long_lottery(arguments, len(scores), notes)
    mechanism = {"name": "apex-allocation", "rule": "hold", "rounds": rounds}
    return _assemble_scenario(scores, {"kind": "items", **environment}, mechanism)


def _add_item_for_nothing(
    environment: dict[str, Any],
    scores: dict[str, list[float]],
    nothing: Mapping[str, float],
    notes: list[str],
    *,
    optional: bool = False,
) -> dict[str, list[float]]:
    """Add ``NO_ITEM`` to the environment if some agents cannot be placed. Return the scores for all items.

    Args:
        nothing: each agent's score for getting no item.
        optional: whether any number of agents may get no item, even if places remain.
    """
    forbidden = environment.get("forbidden", {})
    placed = count_placeable(
        scores, dict(zip(environment["items"], environment["capacities"], strict=True)), forbidden
    )
    if placed < len(scores):
        places = "permitted places" if forbidden else "places"
        notes.append(f"there are {places} for only {placed} of {len(scores)} agents")
    elif not optional:
        return scores
    if not optional:
        notes.append(f"an agent without a permitted place gets {NO_ITEM}, which ranks below every item")
    environment["items"].append(NO_ITEM)
    environment["capacities"].append(len(scores) - (0 if optional else placed))
    for ranks in environment["stated_ranks"].values():
        ranks.append(0)
    return {name: [*row, nothing[name]] for name, row in scores.items()}


@dataclass(slots=True)
class _PartnerRatings:
    """How the agents of both sides of a matching rate the other side, by name.

    Attributes:
        ids: each agent's id. Lists of scores and ranks are in the order of the partners' ids.
        alone: each agent's score for staying unmatched.
        rates_alone: whether a file states such scores.
    """

    ids: dict[str, str]
    scores: dict[str, list[float]] = field(default_factory=dict)
    ranks: dict[str, list[int]] = field(default_factory=dict)
    unranked: dict[str, list[str]] = field(default_factory=dict)
    alone: dict[str, float] = field(default_factory=dict)
    rates_alone: bool = False

    def sort_by_id(self, names: Iterable[str]) -> list[str]:
        return sorted(names, key=self.ids.__getitem__)

    def add_side(self, file: str, side: Preferences, others: Iterable[str], notes: list[str]) -> None:
        """Add the agents of one file, whose columns name some of ``others``."""
        partners = self.sort_by_id(others)
        columns = {name: _find_known_spelling(name, [*partners, "alone"], file) for name in side.names}
        if len(set(columns.values())) < len(columns):
            raise invalid(file, f"got the columns {format_name_list(side.names)}", "each partner once")
        self.rates_alone |= "alone" in columns.values()
        if absent := [name for name in partners if name not in columns.values()]:
            notes.append(f"{file}: nobody rates {format_name_list(absent)}; they get each row's lowest score")
        for agent, row in side.scores.items():
            stated = dict(zip(columns.values(), row, strict=True))
            self.scores[agent] = [stated.get(name, min(row)) for name in partners]
            self.alone[agent] = stated.pop("alone", _score_below_worst(row))
            declined = [columns[name] for name in side.unranked[agent] if columns[name] != "alone"]
            self.unranked[agent] = declined + absent
            self.ranks[agent] = rank_choices(stated, self.unranked[agent], partners)

    def sum_pair_scores(self, hosts: list[str], guests: list[str]) -> dict[str, list[float]]:
        """Return for each guest the sum of both sides' scores with each host.

        As in a one-to-one matching, a pair must be worth more to both together than staying alone.
        """
        forgone = [self.alone[host] if self.rates_alone else 0.0 for host in hosts]
        return {
            guest: [self.scores[guest][a] + self.scores[host][b] - forgone[a] for a, host in enumerate(hosts)]
            for b, guest in enumerate(guests)
        }


def build_matching_scenario(arguments: Namespace, notes: list[str]) -> dict[str, object]:
    """Return a scenario that matches two groups of agents. Each group has a file with one row per agent,
    which scores the agents of the other group.

    With ``--capacity``, the agents of the first file take several partners. They become the items of an
    allocation, in which a pair's score is the sum of both sides' scores.
    """
    first, second = (read_preferences(path, arguments, notes, named=True) for path in arguments.files)
    if both := [name for name in first.scores if name in second.scores]:
        raise invalid(
            "FILE", f"both files have a row {format_for_error(both[0])}", "different names on the two sides"
        )
    ids = assign_agent_ids(sorted([*first.scores, *second.scores]))
    ratings = _PartnerRatings(ids)
    ratings.add_side(arguments.files[0].name, first, second.scores, notes)
    ratings.add_side(arguments.files[1].name, second, first.scores, notes)
    forbidden = _collect_forbidden_pairs(arguments, ratings.unranked, ids, ids)
    if arguments.capacity:
        hosts = ratings.sort_by_id(first.scores)
        guests = ratings.sort_by_id(second.scores)
        return _allocate_partners(arguments, hosts, guests, ratings, forbidden.get("forbidden", {}), notes)
    environment: dict[str, object] = {
        "kind": "partners",
        "side": sorted(ids[name] for name in first.scores),
        "alone": {ids[name]: score for name, score in ratings.alone.items()},
        "stated_ranks": {ids[name]: ranks for name, ranks in ratings.ranks.items()},
        **forbidden,
    }
    # If nobody rates staying alone, a forbidden pair must not leave more agents alone than necessary.
    if forbidden and not ratings.rates_alone:
        environment["complete"] = True
    _announce_long_lottery(arguments, len(ratings.scores), notes)
    return _assemble_scenario(ratings.scores, environment, {"name": "apex-matching"})


def _allocate_partners(
    arguments: Namespace,
    hosts: list[str],
    guests: list[str],
    ratings: _PartnerRatings,
    forbidden: Mapping[str, list[str]],
    notes: list[str],
) -> dict[str, object]:
    """Return a scenario in which the ``hosts`` are items with capacities, and the ``guests`` get one each.

    Unless a file rates staying alone, as many pairs as possible are formed.

    Args:
        forbidden: pairs of names, in either order.
    """
    scores = ratings.sum_pair_scores(hosts, guests)
    host_file, guest_file = (path.name for path in arguments.files)
    capacity_options = parse_capacities(arguments.capacity, arguments.encoding, arguments.sheet)
    if unknown := capacity_options.find_unchosen_items(hosts, notes, complete=True):
        raise invalid("--capacity", format_got(unknown[0]), f"the name of a row of {host_file}")
    notes.append(
        f"each row of {guest_file} gets one partner, and --capacity limits how many each row "
        f"of {host_file} takes; a pair's score is the sum of both sides' scores"
    )
    forbidden_hosts: dict[str, list[str]] = {}
    for pair in ((name, partner) for name, partners in forbidden.items() for partner in partners):
        guest, host = pair if pair[0] in scores else pair[::-1]
        if guest not in scores or host in scores:
            raise invalid("--forbid", f"{guest} and {host} are in the same file", "one name from each")
        forbidden_hosts.setdefault(guest, []).append(host)
    environment = {
        "kind": "items",
        "items": hosts,
        "heading": "partner",
        "capacities": capacity_options.count_places(hosts, len(scores), notes),
        "stated_ranks": {i: ratings.ranks[name] for name, i in assign_agent_ids(sorted(scores)).items()},
        **({"forbidden": forbidden_hosts} if forbidden_hosts else {}),
    }
    if ratings.rates_alone:
        nothing = ratings.alone
    else:
        nothing = dict.fromkeys(scores, _score_below_worst([x for row in scores.values() for x in row]))
    scores = _add_item_for_nothing(environment, scores, nothing, notes, optional=ratings.rates_alone)
    return _assemble_scenario(scores, environment, {"name": "apex-allocation"})


def _announce_long_lottery(arguments: Namespace, agents: int, notes: list[str]) -> None:
    if arguments.rule != "total" and agents >= _MANY_AGENTS:
        notes.append(f"a lottery of {agents} agents can take minutes; --rule total decides in seconds")


def _assemble_scenario(
    scores: Mapping[str, list[float]], environment: Mapping[str, object], mechanism: dict[str, object]
) -> dict[str, object]:
    if len(scores) < 2:
        raise invalid("FILE", "has the preferences of 1 agent", "at least 2")
    ids = assign_agent_ids(sorted(scores))
    hub, *others = sorted(ids.values())
    return {
        # Use a star graph, which needs the fewest message rounds. The outcome does not depend on the graph.
        "topology": {
            "nodes": [hub, *others],
            "edges": [[hub, i] for i in others],
            "labels": {i: replace_control_characters(name) for name, i in ids.items() if i != name},
        },
        "environment": {**environment, "scores": {i: scores[name] for name, i in ids.items()}},
        "mechanism": {"rounds": _DEFAULT_ROUNDS, **mechanism},
        "record": {"every": 10},
    }


def _score_below_worst(row: Sequence[float]) -> float:
    """Return a score that is worse than all of an agent's scores in ``row``.

    It is the lowest score minus the mean gap between adjacent scores.
    """
    return min(row) - ((max(row) - min(row)) / (len(row) - 1) or abs(row[0]) or 1.0)


def _collect_forbidden_pairs(
    arguments: Namespace, unranked: Mapping[str, list[str]], agents: Collection[str], targets: Collection[str]
) -> dict[str, dict[str, list[str]]]:
    pairs = {agent: list(names) for agent, names in unranked.items() if names and arguments.only_ranked}
    for agent, target in arguments.forbid:
        pairs.setdefault(_find_known_spelling(agent, agents, "--forbid"), []).append(
            _find_known_spelling(target, targets, "--forbid")
        )
    return {"forbidden": pairs} if pairs else {}


def _find_known_spelling(name: str, known: Collection[str], source: str) -> str:
    """Return the known spelling of a name, ignoring letter case and accents if that is unambiguous."""
    match = (
        name
        if name in known
        else index_by_normalised_name((spelling, spelling) for spelling in known).get(normalise_name(name))
    )
    if match is None:
        raise invalid(
            source,
            format_got(name),
            f"one of {format_name_list(list(known))}{did_you_mean(name, known)}",
        )
    return match
