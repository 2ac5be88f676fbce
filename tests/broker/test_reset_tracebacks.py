"""Test the filter for Windows' tracebacks, with asyncio's own transport on a socket that fails."""

import asyncio
import logging
from asyncio.proactor_events import _ProactorBasePipeTransport
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from vicinal._base.system import portability


@pytest.mark.parametrize(("error", "is_logged"), [(ConnectionResetError, False), (PermissionError, True)])
def test_only_a_reset_during_closing_is_hidden(monkeypatch, caplog, error, is_logged):
    monkeypatch.setattr(portability, "sys", SimpleNamespace(platform="win32"))
    monkeypatch.setattr(logging.getLogger("asyncio"), "filters", [])
    portability.hide_reset_tracebacks()
    connection = Mock(**{"shutdown.side_effect": error})

    async def close():
        transport = _ProactorBasePipeTransport(asyncio.get_running_loop(), connection, asyncio.Protocol())
        transport.close()
        await asyncio.sleep(0)
        transport._sock = None  # the failed shutdown has skipped this

    asyncio.run(close())
    connection.shutdown.assert_called_once()
    assert ("Traceback" in caplog.text) == is_logged
