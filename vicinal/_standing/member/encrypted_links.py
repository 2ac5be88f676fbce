"""Encrypt and authenticate the messages between the members of a network that has ``[keys]``.

Each reader of a topic gets its own ChaCha20-Poly1305 ciphertext, under a key that only it and the sender can
derive. The topic is the associated data, so the broker can neither move a message to another topic nor
reflect it to its sender. It can still drop, delay and repeat messages, which the protocol tolerates.

Every payload is replaced by ``{"wire": 3, "encrypted": {READER: BYTES, ...}}``. If that map would exceed 1
MiB, it is split by reader into several payloads. The bytes are a random 96-bit nonce, followed by the
ciphertext. The key is HKDF-SHA256 of the X25519 secret of sender and reader, without salt. Its info is
``vicinal links 1``, a zero byte and the network's name.

This departs from two RFCs. RFC 8439, section 2.6, asks for nonces that are not random; but a counter would
repeat after a restored backup, whereas a billion random nonces on one link collide with a probability below
1e-11. RFC 7748, section 6.1, also feeds both public keys into the key derivation, to tell equivalent keys
apart; network files refuse equivalent keys instead.
"""

from collections.abc import Callable
from itertools import batched
from typing import TYPE_CHECKING

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

from vicinal._standing.member import message_formats
from vicinal._standing.member.message_formats import Unreadable
from vicinal.broker import topics
from vicinal.broker.codec import SIZE_LIMIT

if TYPE_CHECKING:
    from vicinal._standing.member.config import NetworkConfig
    from vicinal.node._privacy.keys import SecretKey

_NONCE_BYTES = 12
# An upper bound on the bytes that a reader's name, the nonce, the tag and their headers add to a payload.
_BYTES_PER_READER = 128


class EncryptedLinks:
    """One member's ciphers for its neighbours and for the status that it reads back from the broker."""

    def __init__(
        self, config: NetworkConfig, member: str, key: SecretKey, random_bytes: Callable[[int], bytes]
    ) -> None:
        self._member, self._random_bytes = member, random_bytes
        network, neighbours = config.name, tuple(config.neighbours.get(member, ()))
        public = {**(config.keys or {}), member: key.public}
        # The keys do not depend on the rules, so that members with different rules can name the mismatch.
        self._ciphers = {
            reader: ChaCha20Poly1305(key.derive_pair_key(public[reader], "links", network.encode()))
            for reader in (member, *neighbours)
        }
        self._readers = {
            topics.status(network, member): (member, *neighbours),
            topics.say(network, member): neighbours,
            **{topics.to(network, member, j): (j,) for j in neighbours},
        }

    def encrypt(self, topic: str, payload: bytes) -> list[bytes]:
        """Return the payloads to publish instead. There are several if one would be too large."""
        readers, envelopes = self._readers[topic], []
        size = max(1, SIZE_LIMIT // (len(payload) + _BYTES_PER_READER))
        for batch in batched(readers, size, strict=False):
            ciphertexts = {}
            for reader in batch:
                nonce = self._random_bytes(_NONCE_BYTES)
                ciphertexts[reader] = nonce + self._ciphers[reader].encrypt(nonce, payload, topic.encode())
            envelopes.append(message_formats.pack_encrypted(ciphertexts))
        return envelopes

    def decrypt(self, sender: str, topic: str, payload: bytes) -> bytes:
        """Return what ``sender`` published on this topic.

        Raises:
            Unreadable, Malformed, WireVersionMismatch: if the message must be dropped.
        """
        ciphertext = message_formats.unpack_encrypted(payload, self._member)
        nonce, rest = ciphertext[:_NONCE_BYTES], ciphertext[_NONCE_BYTES:]
        try:
            return self._ciphers[sender].decrypt(nonce, rest, topic.encode())
        except InvalidTag, ValueError:
            raise Unreadable(
                "not-authentic",
                "sends messages that do not decrypt; compare [keys] in the network files, "
                "and suspect the broker if they are equal",
            ) from None
