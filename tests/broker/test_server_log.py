"""Test the guard's reader of a server's output."""

import os

from vicinal.broker.guard import ServerLog


def test_a_chunk_is_read_without_waiting_and_the_rest_up_to_the_end(tmp_path):
    log = ServerLog(str(tmp_path / "log"))
    with open(log.source, "rb"):
        with open(log.sink, "wb", buffering=0) as sink:
            assert not os.get_blocking(log.source)
            sink.write(b"first\n")
            assert (log.read_chunk(), log.read_chunk(), log.over) == (True, False, False)
            sink.write(b"last\n")
        log.read_to_end()
    assert log.over
    assert (tmp_path / "log").read_bytes() == b"first\nlast\n"
