"""Test the fork server that a command starts in advance."""

import signal
from unittest.mock import Mock

import pytest

from vicinal.runner._launch.launchers import fork_server


def test_ctrl_c_amid_the_start_still_stops_the_server(monkeypatch):
    server = Mock()

    def start_and_press_ctrl_c():
        signal.raise_signal(signal.SIGINT)
        return server

    monkeypatch.setattr(fork_server, "ForkServer", start_and_press_ctrl_c)
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt), fork_server.prestart_fork_server():
            pytest.fail("the interrupt was lost")
    finally:
        signal.signal(signal.SIGINT, handler)
    server.stop_unused.assert_called_once()
