"""Test that ``vicinal --help`` and agent processes import no heavy modules, so that they start fast."""

import subprocess
import sys

import pytest


def imported(code):
    """Return the top-level modules that a fresh interpreter has imported after running ``code``."""
    script = f"{code}\nimport sys; sys.stderr.write(' '.join(sys.modules))"
    done = subprocess.run(
        [sys.executable, "-P", "-c", script], capture_output=True, text=True, timeout=30, check=True
    )
    words = (name.removeprefix("vicinal.") for name in done.stderr.split())
    return {name.partition(".")[0] for name in words}


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("arguments", [["--help"], ["--version"], ["run", "--help"], ["compose", "--help"]])
def test_help_imports_nothing_heavy(arguments):
    code = (
        "import contextlib\nfrom vicinal._cli.entry_point import main\n"
        f"with contextlib.suppress(SystemExit): main({arguments!r})"
    )
    heavy = {"numpy", "networkx", "pydantic", "pyarrow", "rich", "aiomqtt", "msgpack", "yaml"}
    assert imported(code) & heavy == set()


@pytest.mark.extended("starts real processes")
def test_agent_imports_only_what_it_needs():
    modules = imported(
        "import vicinal.node._process.control_socket, vicinal.node.__main__, "
        "vicinal.mechanisms.goods._protocol.agent\n"
        "import vicinal.broker.mqtt; from vicinal.broker.transport import Address\n"
        "vicinal.broker.mqtt.make_transport('builtin', Address('h', 1), 'c', print)"
    )
    assert "numpy" in modules  # positive control: imports are detected
    assert (
        modules & {"networkx", "pydantic", "pyarrow", "rich", "matplotlib", "scipy", "aiomqtt", "paho"}
        == set()
    )
    central = {"topologies", "_caller", "_results", "_show", "_explore", "runner", "_deploy", "_studies"}
    assert modules & central == set()
