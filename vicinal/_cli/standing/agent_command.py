"""``vicinal agent``: run one member of a standing network."""

import asyncio
import contextlib
import gc
import json
import logging
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._cli.exit_handling import EXIT_OK, await_until_signal
from vicinal._cli.standing.service_streams import retry_standard_streams
from vicinal.errors import Interrupted, UserError

if TYPE_CHECKING:
    import argparse

    from vicinal._standing.service.api import StandingAgent

DESCRIPTION = """\
Run one member of a standing network until Ctrl-C or SIGTERM, which end it with
exit code 0. Print each decision as a line of JSON, and problems on standard
error. The network file is reloaded when it changes. SIGHUP also reloads the
login and input files.

In a network with keys, the agent needs --home-broker or --trust-operator.
`vicinal network home-broker` runs a home broker."""
EXAMPLES = """examples:
  vicinal agent network.toml --credentials b.login --input b.toml --state b/ \\
      --home-broker mqtt://127.0.0.1:1884 --home-credentials b/home.login
  vicinal agent network.toml --credentials b.login --input b.toml --state b/ \\
      --home-broker mqtt://127.0.0.1:1884 --home-credentials b/home.login \\
      --ocpp 192.168.1.20:9000 --ocpp-password charger.password --phases 3
"""
_log = logging.getLogger("vicinal.agent")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of ``vicinal agent``."""
    add = parser.add_argument
    add("network", type=Path, metavar="FILE", help="the public network file")
    add("--credentials", type=Path, metavar="FILE", required=True, help="the agent's login file")
    add("--input", type=Path, metavar="FILE", required=True, help="the private input file")
    add("--state", type=Path, metavar="DIR", required=True, help="the folder for the ledger")
    add(
        "--device",
        action="store_true",
        help="wait for a device to acknowledge each schedule, even before its first answer",
    )
    add("--home-broker", metavar="URL", help="use this broker for the owner's topics")
    add("--home-credentials", type=Path, metavar="FILE", help="a login file for the home broker")
    add("--home-ca", type=Path, metavar="FILE", help="the certificate authority of the home broker")
    add(
        "--trust-operator",
        action="store_true",
        help="keep the owner's topics on the network's broker, whose operator can read and forge them",
    )
    add("--quiet", action="store_true", help="do not print decisions")
    add = parser.add_argument_group("a charger over OCPP 1.6J (experimental)").add_argument
    add("--ocpp", metavar="HOST:PORT", help="wait for the charger on this address of this machine")
    add("--ocpp-password", type=Path, metavar="FILE", help="a file with the charger's password")
    add("--ocpp-autostart", action="store_true", help="start charging every car, without a card")
    add("--phases", type=int, metavar="N", help="the number of phases that the charger uses")
    add("--volts", type=float, metavar="V", help="the voltage of each phase, if it is not 230")


def main(arguments: argparse.Namespace) -> int:
    """Run the agent until a signal stops it."""
    with retry_standard_streams():
        _run_with_log(arguments)
    return EXIT_OK


def _run_with_log(arguments: argparse.Namespace) -> None:
    from vicinal.node._process.control_socket import uvloop_factory

    reload = asyncio.Event()
    handler, level = logging.StreamHandler(), _log.level
    handler.setFormatter(logging.Formatter("%(asctime)s %(message)s", "%Y-%m-%d %H:%M:%S"))
    _log.addHandler(handler)
    _log.setLevel(logging.INFO)
    try:
        with contextlib.suppress(Interrupted), asyncio.Runner(loop_factory=uvloop_factory()) as runner:
            runner.run(await_until_signal(_run_agent(arguments, reload), reload.set))
    finally:
        _log.removeHandler(handler)
        _log.setLevel(level)


async def _reload_on_request(agent: StandingAgent, reload: asyncio.Event) -> None:
    while await reload.wait():
        reload.clear()
        agent.reload()


def _require_broker_for_owner(arguments: argparse.Namespace) -> None:
    """Raise ``UserError`` if the agent would lack the owner's topics, its only way to get a request."""
    from vicinal._standing.files.network import load_network
    from vicinal._standing.service.home_broker import advise_home_broker

    if arguments.home_broker is not None or arguments.trust_operator:
        return
    if load_network(arguments.network).config.keys is not None:
        raise UserError(
            f"{arguments.network} has keys, so your requests and schedules stay off the operator's broker. "
            f"{advise_home_broker(arguments.state)}"
        )


async def _run_agent(arguments: argparse.Namespace, reload: asyncio.Event) -> None:
    from vicinal._standing.service.api import join
    from vicinal._standing.service.owner_messages import decision_to_json

    _require_broker_for_owner(arguments)
    joining = join(
        arguments.network,
        credentials=arguments.credentials,
        input=arguments.input,
        state=arguments.state,
        device=arguments.device,
        home_broker=arguments.home_broker,
        home_credentials=arguments.home_credentials,
        home_ca=arguments.home_ca,
        trust_operator=arguments.trust_operator,
        ocpp=arguments.ocpp,
        ocpp_password=arguments.ocpp_password,
        ocpp_autostart=arguments.ocpp_autostart,
        phases=arguments.phases,
        volts=arguments.volts,
    )
    async with joining as agent, contextlib.AsyncExitStack() as stack:
        stack.callback(asyncio.create_task(_reload_on_request(agent, reload)).cancel)
        # vicinal's commands run the garbage collector rarely, so this long-running process would grow by many
        # megabytes. Run a full collection after each decision instead. To make that cheap, first exempt the
        # imported modules from collection.
        gc.freeze()
        async for decision in agent.decisions():
            if not arguments.quiet:
                sys.stdout.write(f"{json.dumps(decision_to_json(decision))}\n")
                sys.stdout.flush()
            gc.collect()
