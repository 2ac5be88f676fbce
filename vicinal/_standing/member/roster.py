"""Identify a set of members by one number, the roster, which the roll call can compute as a sum."""

import functools
import hashlib
import itertools
import math

# This many sums take a few hundredths of a second, and match a wrong set with a probability below 1e-6.
_COMBINATIONS_TO_TRY = 200_000


@functools.lru_cache(maxsize=4096)
def hash_name(member: str) -> int:
    """Return a positive 40-bit hash of a member's name. A roster is the sum of these hashes."""
    return 1 + int.from_bytes(hashlib.sha256(member.encode()).digest()[:5])


@functools.lru_cache(maxsize=256)
def find_members(roster: int, count: int, candidates: frozenset[str]) -> frozenset[str] | None:
    """Return the ``count`` candidates whose hashes sum to ``roster``. Return None if there are none, or if
    there are too many combinations to try.
    """
    if not 0 <= count <= len(candidates) or math.comb(len(candidates), count) > _COMBINATIONS_TO_TRY:
        return None
    names = {hash_name(name): name for name in candidates}
    for hashes in itertools.combinations(names, count):
        if sum(hashes) == roster:
            return frozenset(names[name_hash] for name_hash in hashes)
    return None
