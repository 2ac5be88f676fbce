"""The limits on the size of a decision."""

# The limit on agents in ``vicinal decide``, where all run in one process, and under the rule "total".
MAX_AGENTS = 5000
# The limit on agents in a matching or a lottery over items, whose preferences must fit in one message.
MAX_ASSIGNMENT_AGENTS = 400
# The limit on the places of all items in a lottery. Every round solves an assignment with a row for each.
MAX_LOTTERY_PLACES = 1024
# The limit on places times items under the rule "total", which solves that assignment once.
MAX_TOTAL_WEIGHTS = 10_000_000


def max_agents(kind: str, *, total: bool) -> int:
    """Return the limit on agents for a kind of environment, under the rule "total" or in a lottery."""
    return MAX_AGENTS if kind == "alternatives" or (kind == "items" and total) else MAX_ASSIGNMENT_AGENTS


def max_places(items: int, *, total: bool) -> int:
    """Return the limit on the places of all items, under the rule "total" or in a lottery."""
    return MAX_TOTAL_WEIGHTS // items if total else MAX_LOTTERY_PLACES
