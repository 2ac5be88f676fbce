"""Simulate a full disk by limiting the size of a server's files to a few kB."""

from typing import TYPE_CHECKING

from vicinal.broker import embedded

if TYPE_CHECKING:
    from pathlib import Path

    import pytest

REASON = "file too large"


def limit_server_file_size(
    monkeypatch: pytest.MonkeyPatch, folder: Path, servers: int = 1, blocks: int = 8
) -> None:
    """Limit the size of the files that the next nats-server processes can write.

    Args:
        folder: where to put the wrapper script that sets the limit.
        servers: the number of servers to limit. Later servers are unaffected.
        blocks: the limit, in blocks of 512 bytes (1024 in some shells).
    """
    real = embedded.find_server
    program = folder / "limited-server"
    program.write_text(f'#!/bin/sh\nulimit -f {blocks}\nexec "{real("nats")}" "$@"\n')
    program.chmod(0o700)
    left = [str(program)] * servers
    monkeypatch.setattr(embedded, "find_server", lambda server: left.pop() if left else real(server))
