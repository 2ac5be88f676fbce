"""X25519 key pairs, and the symmetric keys that HKDF-SHA256 derives from them.

Public keys are written as 64 lower-case hexadecimal digits. No error message quotes a key, because a user may
have pasted a secret one by mistake.
"""

import re
from collections.abc import Mapping
from typing import Self

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.kdf.hkdf import HKDF


class InvalidPublicKey(ValueError):
    """A public key cannot be used. ``owner`` is the name under which it is listed."""

    def __init__(self, owner: str, problem: str) -> None:
        super().__init__(problem)
        self.owner = owner


class SecretKey:
    """An agent's secret key. Its ``repr`` shows nothing of the secret.

    Attributes:
        public: the public key.
    """

    def __init__(self, key: X25519PrivateKey) -> None:
        self._key = key
        self.public = key.public_key().public_bytes_raw().hex()

    @classmethod
    def generate(cls) -> Self:
        """Draw a key from the operating system's source of randomness."""
        return cls(X25519PrivateKey.generate())

    @classmethod
    def from_hex(cls, digits: str) -> Self:
        """Read the output of ``to_hex``."""
        return cls(X25519PrivateKey.from_private_bytes(bytes.fromhex(digits)))

    @classmethod
    def from_pem(cls, text: bytes) -> Self:
        """Read the output of ``to_pem``, or raise ``ValueError``."""
        try:
            key = serialization.load_pem_private_key(text, password=None)
        except ValueError, TypeError, UnsupportedAlgorithm:
            key = None
        if not isinstance(key, X25519PrivateKey):
            raise ValueError("not an X25519 key in PEM format without a password")
        return cls(key)

    def to_hex(self) -> str:
        """Return the secret as 64 hexadecimal digits."""
        return self._key.private_bytes_raw().hex()

    def to_pem(self) -> bytes:
        """Return the secret in PKCS #8 format, which cannot be mistaken for a public key."""
        return self._key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )

    def derive_pair_key(self, public: str, purpose: str, context: bytes) -> bytes:
        """Return 32 bytes that only this agent and the owner of ``public`` can compute. Keys for different
        purposes or contexts are independent.

        Raises:
            ValueError: if the public key has low order.
        """
        shared = self._key.exchange(X25519PublicKey.from_public_bytes(bytes.fromhex(public)))
        return HKDF(hashes.SHA256(), 32, None, f"vicinal {purpose} 1\0".encode() + context).derive(shared)


def check_public_keys(keys: Mapping[str, object]) -> dict[str, str]:
    """Return each owner's public key in lower case, without surrounding spaces.

    Raises:
        InvalidPublicKey: if a key is malformed, has low order, or is listed twice.
    """
    # Several encodings can denote one key. Comparing the keys derived from them detects that too.
    probe, checked = SecretKey.generate(), {}
    owners: dict[bytes, str] = {}
    for owner, key in keys.items():
        if not isinstance(key, str):
            raise InvalidPublicKey(owner, "is not text in quotes")
        public = checked[owner] = key.strip().lower()
        if len(public) != 64:
            raise InvalidPublicKey(owner, f"has {len(public)} characters")
        if not re.fullmatch("[0-9a-f]+", public):
            raise InvalidPublicKey(owner, "has characters other than 0-9 and a-f")
        try:
            derived = probe.derive_pair_key(public, "probe", b"")
        except ValueError:
            raise InvalidPublicKey(owner, "has low order, so it would protect nothing") from None
        if (first := owners.setdefault(derived, owner)) != owner:
            raise InvalidPublicKey(owner, f"repeats the key of {first}")
    return checked
