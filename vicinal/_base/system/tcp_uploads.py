"""Ask the kernel how far a TCP connection has come with the data that waits in it."""

import socket
import struct
import sys

# The fields tcpi_bytes_acked and tcpi_notsent_bytes of Linux's struct tcp_info.
_TCP_INFO = struct.Struct("=120xQ16xI")


def measure_upload(sock: socket.socket | None) -> tuple[int, int]:
    """Return the bytes that the peer has acknowledged so far, and those that still wait to be sent.

    Only Linux tells. Elsewhere, and for a socket that is closed, both are 0.
    """
    if sys.platform != "linux" or sock is None:
        return 0, 0
    try:
        info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
    except OSError:
        return 0, 0
    acknowledged, waiting = _TCP_INFO.unpack(info.ljust(_TCP_INFO.size, b"\0"))
    return acknowledged, waiting
