"""Find a port for a server that starts later, in another process."""

import itertools
import os
import socket

# Systems number their outgoing connections from 32768 or higher, so on a busy machine none takes these.
PORTS = range(20_000, 32_768)
# Each process begins elsewhere, and never repeats a port, so parallel tests do not choose the same.
_candidates = (PORTS[k % len(PORTS)] for k in itertools.count(os.getpid() * 509))


def choose_free_port():
    for port in itertools.islice(_candidates, len(PORTS)):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
            return port
    raise OSError(f"no port from {PORTS[0]} to {PORTS[-1]} is free")
