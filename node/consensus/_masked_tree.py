"""Elect a spanning tree on which ``aggregate_over_tree`` hides every agent's term.

The election sums no private number. It finds who takes part, and adds up one random nonce of each
participant. Every agent then shares a key with its partners, the nearest participants on the ring of sorted
ids. Partners need not be neighbours, and exchange no message.

A mask that hid two different terms would reveal their difference. The nonces make the masks of every election
new, whatever the epoch and launch. For the same reason the driver never replays an agent that has a keyring:
a replay would repeat the masks, but on another processor or with a user's utility perhaps not the terms.
"""

import bisect
import hashlib
import json
import os
import struct
from collections.abc import Generator, Sequence
from dataclasses import fields
from typing import TYPE_CHECKING

from vicinal.node._privacy.keyring import MASKED_SUMS, MIN_PARTICIPANTS, count_partners_per_side
from vicinal.node.consensus._tree_aggregation import MaskedTree
from vicinal.node.consensus.spanning_tree import convergecast
from vicinal.node.protocol.errors import AgentError, ComponentTooSmall

if TYPE_CHECKING:
    from vicinal.node._privacy.keyring import MaskSettings
    from vicinal.node.protocol import AgentConfig, Heard, Say

# The bitmap of the participants travels in doubles, which hold this many of its bits exactly.
_BITS_PER_WORD = 48


def elect_masked_tree(config: AgentConfig) -> Generator[Say, Heard, MaskedTree]:
    """Elect the spanning tree and derive this agent's masks. No result depends on the keys or nonces.

    Raises:
        ComponentTooSmall: at all agents in the same round, if too few take part.
        AgentError: if the configuration has no keyring.
    """
    from vicinal.node._privacy.keys import SecretKey
    from vicinal.node._privacy.masks import Masks

    if (keyring := config.keyring) is None:
        raise AgentError(f"agent {config.agent} has no keys for masked sums")
    settings: MaskSettings = config.rules[MASKED_SUMS]
    size, position = keyring["agents"], keyring["position"]
    min_participants = max(settings.get("min_participants", size), MIN_PARTICIPANTS)
    bitmap = [0] * (
        size // _BITS_PER_WORD + 1 if min_participants < size else 0
    )  # not needed if all must take part
    if bitmap:
        bitmap[position // _BITS_PER_WORD] = 1 << position % _BITS_PER_WORD
    tree = yield from convergecast(config.agent, [*bitmap, *_draw_nonce()], ())
    if tree.agents < min_participants:
        raise ComponentTooSmall(
            f"{tree.agents} take part, and privacy.min_participants is {min_participants}"
        )

    common = [int(word) for word in tree.total]
    present: Sequence[int] = range(size)
    if bitmap:
        present = [k for k in present if common[k // _BITS_PER_WORD] >> k % _BITS_PER_WORD & 1]
    if len(present) != tree.agents or position not in present:
        raise AgentError("the agents disagree about who has which key")
    context = hashlib.sha256(json.dumps([config.voice, config.epoch, common]).encode()).digest()
    secret, pair_keys = SecretKey.from_hex(keyring["secret"]), []
    for partner in choose_partners(position, present, count_partners_per_side(settings)):
        public = keyring["public"][(partner - keyring["first"]) % size]
        pair_keys.append((secret.derive_pair_key(public, "masks", context), 1 if position < partner else -1))
    tree_fields = {field.name: getattr(tree, field.name) for field in fields(tree)}
    tree_fields["total"] = ()
    return MaskedTree(**tree_fields, masks=Masks(pair_keys, tree.agents))


def _draw_nonce() -> tuple[int, ...]:
    """Return 128 random bits, in pieces whose sums are exact as doubles."""
    return struct.unpack("4I", os.urandom(16))


def choose_partners(position: int, present: Sequence[int], per_side: int) -> list[int]:
    """Return the nearest places on either side of ``position`` in the sorted ring ``present``."""
    index = bisect.bisect_left(present, position)
    nearest = {present[(index + step) % len(present)] for step in range(-per_side, per_side + 1)}
    return sorted(nearest - {position})
