"""The ticket with which a spawned process connects to the runner.

A ticket travels only through pipes and admitted connections, because other users can read command lines. The
process sends the ticket's secret and its process id. The runner answers with the ticket's reply, so that the
process takes no orders from a program that has taken over the port of a runner that was killed.
"""

import os
import socket
import struct
from typing import TypedDict

LOOPBACK = "127.0.0.1"
SECRET_BYTES = 32
# The secret and the process id. In a virtual environment on Windows, ``Popen.pid`` is only a launcher's.
GREETING = struct.Struct(f"!{SECRET_BYTES}sQ")
# The runner answers at once, unless its machine is overloaded.
_REPLY_TIMEOUT = 120.0


class Ticket(TypedDict):
    """The runner's port for one process, and two random values in hexadecimal."""

    port: int
    secret: str
    reply: str


def connect_to_runner(ticket: Ticket) -> socket.socket:
    """Present a ticket, and return the blocking connection.

    Raises:
        ConnectionError: if the runner has gone.
        TimeoutError: if it does not answer.
    """
    control = socket.create_connection((LOOPBACK, ticket["port"]), _REPLY_TIMEOUT)
    try:
        control.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        control.sendall(GREETING.pack(bytes.fromhex(ticket["secret"]), os.getpid()))
        reply = b""
        while len(reply) < SECRET_BYTES and (chunk := control.recv(SECRET_BYTES - len(reply))):
            reply += chunk
        if reply.hex() != ticket["reply"]:
            raise ConnectionAbortedError(f"the runner no longer listens on port {ticket['port']}")
    except OSError:
        control.close()
        raise
    control.settimeout(None)
    return control
