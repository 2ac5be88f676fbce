"""Run the code blocks of README.md. They have a file of their own, so that ``make test`` can list it."""

import pytest

from tests.deploy.connect.conftest import programs as programs
from tests.docs.terminals import Terminals
from tests.docs.test_code_blocks import README, work_through

pytestmark = [pytest.mark.broker, pytest.mark.processes]


def test_the_readme_prints_what_it_shows_in_an_empty_folder(reader, tmp_path):
    work_through(reader, tmp_path, README)


async def test_the_shipped_lock_keeps_its_owner_when_the_server_is_killed(programs):
    terminals = Terminals(programs, README)
    await terminals.start_broker()
    server = await terminals.start("service.py server")
    await terminals.follow("service.py a")
    await server.kill()
    await terminals.start("service.py server")
    await terminals.follow("service.py b")
