"""Fixed-point bids and utilities, so that a sum does not depend on the order of addition."""

import hashlib
from collections.abc import Sequence

from vicinal.mechanisms.apex._protocol.shared_results import reuse_last_result

# The fixed-point scale: this integer stands for one token, and for the utility of an agent's favourite
# outcome. A bid times a utility is therefore in units of 1 / UNIT^2.
UNIT = 1 << 20
# The largest sum of bid-weighted utilities that fits in a message, as a signed 64-bit integer.
MAX_WEIGHTED_SUM = 2**63 - 1

FixedPointRow = tuple[int, ...]


def normalise_scores(scores: Sequence[float]) -> FixedPointRow:
    """Scale scores to integers from 0 (worst) to UNIT (best). Equal scores give all zeros.

    The scores are divided by their magnitude first, because a difference of large scores could overflow.
    """
    size = max(map(abs, scores), default=0.0)
    if not size:
        return (0,) * len(scores)
    row = [score / size for score in scores]
    low, span = min(row), max(row) - min(row)
    return tuple(round((v - low) / span * UNIT) for v in row) if span else (0,) * len(row)


def start_running_hash(rules: str) -> bytes:
    """Hash the public rules. This starts the running hash that agents compare to detect disagreement."""
    return hashlib.blake2b(rules.encode(), digest_size=16).digest()


@reuse_last_result
def extend_running_hash(mark: bytes, round_: int, total: tuple[object, ...]) -> bytes:
    """Return the running hash ``mark``, extended with a round's number and its aggregated bids.

    Only integers are hashed, so machines whose exponentials differ in the last bit still agree.
    """
    text = f"{round_}:{','.join(map(str, total))}"
    return hashlib.blake2b(mark + text.encode(), digest_size=16).digest()


def shared_random_number(mark: bytes, draw: int) -> float:
    """Derive a random number in [0, 1) that all agents share from ``mark``, the hash of all rounds. No agent
    knows that hash until the last round.
    """
    digest = hashlib.blake2b(mark + str(draw).encode(), digest_size=8).digest()
    return (int.from_bytes(digest, "big") >> 11) / (1 << 53)
