"""Run the commands of docs/operation/brokers.md, with a free port in place of 1883."""

import shlex
import subprocess

import pytest

from tests.docs import shell
from tests.docs.blocks import DOCS, blocks
from tests.ports import choose_free_port
from vicinal.broker.embedded import find_server


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.mosquitto
def test_a_run_uses_the_mosquitto_of_the_page(tmp_path, monkeypatch):
    port = str(choose_free_port())
    config, session, *_ = blocks(DOCS / "operation/brokers.md")
    monkeypatch.chdir(tmp_path)
    (tmp_path / config.file).write_text(config.text.replace("1883", port) + "\n")
    serve, run = session.commands()
    command = [find_server("mosquitto"), *shlex.split(serve)[1:]]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as broker:
        try:
            assert any(line.endswith("running\n") for line in broker.stderr)
            code, printed = shell.run(run.replace("1883", port), monkeypatch)
        finally:
            broker.terminate()
    assert code == 0, printed
