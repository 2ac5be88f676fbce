"""Hide an agent's term of a sum behind random masks that cancel in the total.

A number x becomes trunc(x 2^128) + 2^235 in a slot of 256 bits. The format is fixed, because agreeing on a
scale would reveal it. The offset keeps every slot positive and leaves room for 2^20 terms, so no carry of the
unmasked total crosses a slot. All slots form one integer, which is masked as a whole. Two extra slots count
the terms with a number out of range, and all terms.

The participants form a ring in the order of their ids, and an agent's partners are its nearest on both sides.
Graph neighbours would not do, since a leaf has only one. Partners exchange no message: their key comes from
their X25519 secret, the run, the epoch, who is present, and the sum of all agents' random nonces. One partner
adds and the other subtracts a ChaCha20 stream. After a dropout, a new epoch forms a new ring.
"""

import hashlib
import hmac
from collections.abc import Sequence
from typing import TYPE_CHECKING

import numpy as np
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms

from vicinal.node._privacy.keyring import SLOT_BYTES
from vicinal.node.protocol.errors import AgentError

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector

_FRACTION_BITS = 128
_OFFSET = 1 << 235
_RANGE = 2.0**107


def encode_slots(numbers: Vector) -> int:
    """Return numbers of magnitude below 2^107 as one integer, with the first number in the lowest slot."""
    scaled = np.ldexp(numbers, _FRACTION_BITS).tolist()
    return int.from_bytes(
        b"".join([(int(x) + _OFFSET).to_bytes(SLOT_BYTES, "little") for x in scaled]), "little"
    )


def decode_slots(payload: bytes, terms: int) -> Vector:
    """Return the numbers in a sum of ``terms`` encoded integers. Each is rounded once."""
    slots = (payload[start : start + SLOT_BYTES] for start in range(0, len(payload), SLOT_BYTES))
    exact = [float(int.from_bytes(slot, "little") - terms * _OFFSET) for slot in slots]
    return np.asarray(np.ldexp(exact, -_FRACTION_BITS))


def _wrap(value: int, size: int) -> bytes:
    return (value & ((1 << 8 * size) - 1)).to_bytes(size, "little")


class Masks:
    """One agent's masks for the sums of one computation. Every sum gets new ones.

    Args:
        pair_keys: for each partner, the key that the two share and a sign, which is opposite at the partner.
        agents: the number of participants.
    """

    def __init__(self, pair_keys: Sequence[tuple[bytes, int]], agents: int) -> None:
        self._pair_keys, self._agents = pair_keys, agents
        self._history = bytes(32)

    def hide(self, numbers: Vector) -> bytes:
        """Return the masked form of this agent's term. It may contain numbers that are out of range."""
        in_range = bool((np.abs(numbers) < _RANGE).all())
        slots = np.concatenate([numbers if in_range else np.zeros(len(numbers)), [not in_range, 1.0]])
        value, zeros = encode_slots(slots), bytes(SLOT_BYTES * len(slots))
        for key, sign in self._pair_keys:
            # Each stream has a key of its own, so the nonce can be constant.
            stream = Cipher(algorithms.ChaCha20(hmac.digest(key, self._history, "sha256"), bytes(16)), None)
            value += sign * int.from_bytes(stream.encryptor().update(zeros), "little")
        self.advance(b"")  # never use these streams again, even if the sum is abandoned
        return _wrap(value, len(zeros))

    def advance(self, reply: bytes) -> None:
        """Make all later masks depend on the reply to a sum."""
        self._history = hashlib.sha256(self._history + reply).digest()

    @staticmethod
    def add(first: bytes, second: bytes) -> bytes:
        """Add two masked terms or subtotals of equal length."""
        return _wrap(int.from_bytes(first, "little") + int.from_bytes(second, "little"), len(first))

    def reveal(self, total: bytes) -> Vector | None:
        """Return the numbers in the sum of all masked terms, or None if some term was out of range.

        Raises:
            AgentError: if the masks have not cancelled.
        """
        slots = decode_slots(total, self._agents)
        if slots[-1] != self._agents:
            raise AgentError(
                "the masks do not cancel: the agents have different keys, or a message was altered"
            )
        return None if slots[-2] else slots[:-2]
