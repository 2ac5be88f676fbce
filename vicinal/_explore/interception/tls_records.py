"""Recognise the records of TLS, so that a run does not depend on the length of a handshake.

OpenSSL has its own random numbers. With them, signatures and session tickets vary by a few bytes.
"""

import re

_HEADER = re.compile(rb"[\x14-\x17]\x03[\x01-\x03](..)", re.DOTALL)  # type, version, length: RFC 8446, 5.1
# The end of a handshake is encrypted, so it cannot be told from data. Both limits are generous.
_HANDSHAKE_WRITES = 8
_MAX_HANDSHAKE_BYTES = 64 << 10


def list_record_ends(data: bytes) -> list[int]:
    """Return the offset after each of the complete records with which ``data`` begins."""
    ends = []
    offset = 0
    while header := _HEADER.match(data, offset):
        offset = header.end() + int.from_bytes(header[1])
        if offset <= len(data):
            ends.append(offset)
    return ends


class HandshakeWatch:
    """Follows the writes in one direction of a connection."""

    def __init__(self) -> None:
        self._writes_left = _HANDSHAKE_WRITES

    def follow(self, data: bytes) -> bool:
        """Note the next write, and return whether it may be part of a handshake."""
        if not _HEADER.match(data):  # as for every write without TLS
            return False
        if self._writes_left and len(data) <= _MAX_HANDSHAKE_BYTES and len(data) in list_record_ends(data):
            self._writes_left -= 1
            return True
        return False
