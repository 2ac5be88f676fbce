"""Termination detection by counters: all agents stop in the same round, after all have converged."""

from collections.abc import Generator, Sequence

from vicinal.node.protocol import AgentId, Heard, Say
from vicinal.node.protocol._stepping.changed_diameter import require_diameter_bound

# The placeholder for the stop round until one is announced. It is larger than any real round, and can be sent
# as an integer.
NEVER = 2**62

Snapshot = tuple[int, int, int]


def counters(diameter: int, resume: Snapshot | None = None) -> Generator[Say, Heard]:
    """Detect a round in which all agents had converged. Use ``together`` to run this stopping rule alongside
    the main protocol, whose convergence it monitors.

    ``count`` is the radius within which all agents had converged. If the main protocol reports True, it
    becomes one more than the smallest count seen; otherwise it is reset to 0. A count of D + 1 in round k
    means that all agents had converged in round k - D. The stop round k + D is then flooded, and the earliest
    announced one wins. In that round, every agent's report changes from None to the round number.

    Guarantee: agents never stop before a round in which all had converged. They stop together, 2D rounds
    after the round from which all stay converged.

    In asynchronous mode, this rule can stop an average too early under loss and delay. Use
    ``asynchronous_windows`` inside ``in_rounds`` there.

    Args:
        diameter: an upper bound on the diameter D, the same at every agent. If agents may leave, it must also
            hold for the remaining graph; N - 1 always does.
        resume: a snapshot, or None.
    """
    require_diameter_bound("counters", diameter)
    count, stop, round_ = resume if resume is not None else (0, NEVER, 0)
    while True:
        heard = yield Say(
            (count, stop),
            kind="counters",
            accepts=is_counter_message,
            report=stop if round_ > stop else None,
            snapshot=(count, stop, round_),
            survives=True,
        )
        for counted, announced in heard.messages.values():
            count = counted if counted < count else count
            stop = announced if announced < stop else stop
        count = 1 + count if heard.report else 0
        if count >= diameter + 1:
            stop = min(stop, round_ + diameter)
        round_ += 1


def tree_counters(
    parent: AgentId | None,
    children: Sequence[AgentId],
    depth: int,
    resume: Snapshot | None = None,
) -> Generator[Say, Heard]:
    """Detect that all agents have converged, using a known spanning tree. Counts of converged rounds travel
    up the tree, and the root sends down the round in which to stop.

    If the main protocol reports True, the count becomes one more than the minimum of the agent's and its
    children's counts; otherwise it is reset to 0. A count of h + 1 in round k implies that a descendant d <=
    h hops below counted at least h + 1 - d in round k - d, and so had converged in round k - h. When the root
    counts depth + 1 in round k, all agents had therefore converged in round k - depth. The root alone then
    announces the stop round k + depth, which reaches every agent in time.

    Guarantee: agents never stop before a round in which all had converged. They stop together, 2 depth rounds
    after the round from which all stay converged. That equals the delay of ``counters`` on a path rooted at
    one end, and is half of it on a balanced tree. Messages on edges outside the tree are ignored.

    Args:
        parent: the neighbour towards the root; None at the root.
        children: the tree neighbours away from the root.
        depth: an upper bound on the distance of any agent from the root, the same at every agent.
        resume: a snapshot, or None.
    """
    count, stop, round_ = resume if resume is not None else (0, NEVER, 0)
    while True:
        heard = yield Say(
            (count, stop),
            kind="tree-counters",
            accepts=is_counter_message,
            report=stop if round_ > stop else None,
            snapshot=(count, stop, round_),
        )
        bodies = heard.messages
        count = 1 + min([count, *[bodies[j][0] for j in children]]) if heard.report else 0
        if parent is not None:
            stop = bodies[parent][1]
        elif count > depth and stop == NEVER:
            stop = round_ + depth
        round_ += 1


def is_counter_message(body: object, src: AgentId) -> bool:
    """Return whether a message body is a valid pair of a convergence counter and the round in which
    to stop.
    """
    match body:
        case (count, stop) if isinstance(count, int) and isinstance(stop, int):
            return 0 <= count <= NEVER and 0 <= stop <= NEVER
        case _:
            return False
