"""``vicinal network``: set up a standing network, run its broker and change its members."""

import asyncio
import contextlib
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._cli.exit_handling import EXIT_OK, await_until_signal
from vicinal._cli.standing.service_streams import retry_standard_streams
from vicinal.errors import Interrupted, UserError
from vicinal.runner._launch.launchers.platform_support import require_posix

if TYPE_CHECKING:
    import argparse

DESCRIPTION = """\
Operate a standing network, in which each owner runs one agent with a private
input and the agents decide every interval. The operator's folder holds the
public network file, all logins and the broker's configuration."""
EXAMPLES = """examples:
  vicinal network init garage.toml --out garage/
  vicinal network key --state a/                   # an owner draws a key
  vicinal network set-keys garage/ a=KEY b=KEY     # agents need all keys
  vicinal network broker garage/
  vicinal network home-broker --state a/           # an owner's own broker
  vicinal network add garage/ f --neighbours a c
  vicinal network share garage/ a=0 f=8            # move a fallback share
  vicinal network remove garage/ a
  vicinal network update garage/ edited.toml       # other edges or rules
  vicinal network renew-password garage/ b
  vicinal network renew-certificate garage/
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands of ``vicinal network``."""
    actions = parser.add_subparsers(title="actions", required=True, metavar="ACTION", dest="action")

    def action(name: str, summary: str) -> argparse.ArgumentParser:
        subparser = actions.add_parser(name, help=summary, description=f"{summary.capitalize()}.")
        if name not in ("init", "key", "home-broker", "digest"):
            subparser.add_argument("folder", type=Path, metavar="DIR", help="the folder made by network init")
        return subparser

    add = action("init", "create logins and a broker configuration for a network file").add_argument
    add("file", type=Path, metavar="FILE", help="the network file")
    add("--out", type=Path, metavar="DIR", required=True, help="the folder to create")
    add(
        "--listen", metavar="ADDRESS", default="127.0.0.1", help="the broker's interface (default: 127.0.0.1)"
    )
    add(
        "--cert", type=Path, metavar="FILE", help="the broker's certificate (default for mqtts: generate one)"
    )
    add("--key", type=Path, metavar="FILE", help="the private key of --cert")
    add("--no-keys", action="store_true", help='for a trial: write keys = "none", so links are not encrypted')

    add = action(
        "broker", "run the network's broker, and reload it after changes and on a hang-up signal"
    ).add_argument
    add("--server", choices=("nats", "mosquitto"), help="the server program (default: broker.server)")
    add("--listen", metavar="ADDRESS", help="the interface to listen on (default: as given to init)")

    admit = action("add", "admit a member, with a fallback share of 0")
    add = admit.add_argument
    add("member", metavar="NAME", help="the new member")
    add("--neighbours", "--neighbors", nargs="+", metavar="NAME", required=True, help="its neighbours")
    add("--public-key", metavar="KEY", help="its public key, if the network has keys")

    add = action("share", "change fallback shares").add_argument
    add("shares", nargs="+", metavar="NAME=SHARE", help="a number, or [1,2] for several resources")

    remove = action("remove", "remove a member that has given up its fallback share")
    remove.add_argument("member", metavar="NAME", help="the member to remove")
    remove.add_argument(
        "--connect", nargs=2, action="append", default=[], metavar="NAME", help="add an edge (repeatable)"
    )

    update = action("update", "replace the network file with an edited copy")
    update.add_argument("file", type=Path, metavar="FILE", help="the edited copy")
    for subparser in (remove, update):
        subparser.add_argument(
            "--device-off",
            action="store_true",
            help="the removed member's device is disconnected, so its agent need not give up the share",
        )

    renew = action("renew-password", "replace a member's passwords, which ends logins with the old ones")
    add = renew.add_mutually_exclusive_group(required=True).add_argument
    add("member", nargs="?", metavar="NAME", help="the member")
    add("--operator", action="store_true", help="replace the operator's own password instead")
    renew.add_argument("--only", choices=("agent", "owner"), help="replace only this login's password")

    add = action("renew-certificate", "replace the broker's certificate").add_argument
    add("--cert", type=Path, metavar="FILE", help="the new certificate (default: generate one)")
    add("--key", type=Path, metavar="FILE", help="the private key of --cert")
    add("--ca", type=Path, metavar="FILE", help="the authority of --cert, if it has changed")
    add(
        "--prepare",
        action="store_true",
        help="only add the new authority to ca.pem, so that owners can get it before the change",
    )

    add = action(
        "key", "draw an owner's secret key unless there is one, and print its public key"
    ).add_argument
    add("--state", type=Path, metavar="DIR", required=True, help="the agent's state folder")

    add = action(
        "home-broker", "run an owner's own broker, for requests, schedules and decisions"
    ).add_argument
    add("--state", type=Path, metavar="DIR", required=True, help="the agent's state folder, for home.login")
    add("--port", type=int, help="the port to listen on (default: 1884)")
    add(
        "--listen",
        metavar="ADDRESS",
        default="127.0.0.1",
        help="the interface to listen on, without TLS (default: 127.0.0.1)",
    )

    set_keys = action("set-keys", "put members' public keys into the network file, which encrypts all links")
    set_keys.add_argument("keys", nargs="+", metavar="NAME=KEY", help="the output of network key")
    for subparser in (admit, remove, update, set_keys):
        subparser.add_argument(
            "--switch-in",
            type=float,
            metavar="SECONDS",
            help="let all members switch to the new file together, after this time",
        )

    add = action(
        "digest", "print the hash of a network file's rules and keys, for owners to compare"
    ).add_argument
    add("file", type=Path, metavar="FILE", help="the network file")


def main(arguments: argparse.Namespace) -> int:
    """Run one action of ``vicinal network``."""
    if arguments.action == "home-broker":
        return _serve_home_broker(arguments)
    require_posix("vicinal network", reason="it relies on the owners of files and on SIGHUP")
    from vicinal._standing.operator import broker_supervisor, create_folder, membership_changes, renewal

    if arguments.action == "init":
        _print(
            create_folder.create_network_folder(
                arguments.file,
                arguments.out,
                arguments.listen,
                arguments.cert,
                arguments.key,
                no_keys=arguments.no_keys,
            )
        )
    elif arguments.action == "key":
        from vicinal._standing.service.key_file import SECRET_KEY_FILE, create_key_if_missing

        key, created = create_key_if_missing(arguments.state)
        verb = "Created" if created else "Kept"
        _note(f"{verb} {arguments.state / SECRET_KEY_FILE}, which stays secret. Give the operator this key:")
        _print([key.public])
    elif arguments.action == "digest":
        from vicinal._standing.operator.network_folder import read_editable_network

        network, _ = read_editable_network(arguments.file)
        if network.awaits_keys:
            _note(f"note: {arguments.file} has no keys yet, so agents start only after network set-keys")
        elif network.config.keys is None:
            _note(f"note: {arguments.file} has no [keys], so its links are not encrypted")
        _print([network.config.full_digest()])
    elif arguments.action == "broker":
        reload = asyncio.Event()
        serving = broker_supervisor.serve_network_broker(
            arguments.folder, arguments.server, arguments.listen, _note, reload
        )
        with contextlib.suppress(Interrupted), retry_standard_streams():
            asyncio.run(await_until_signal(serving, reload.set))
    elif arguments.action == "renew-password":
        if arguments.operator and arguments.only:
            raise UserError("--only selects one of a member's two logins, but the operator has one")
        _print(renewal.renew_passwords(arguments.folder, arguments.member, arguments.only))
    elif arguments.action == "renew-certificate":
        files = arguments.cert, arguments.key, arguments.ca
        _print(renewal.renew_certificate(arguments.folder, *files, prepare=arguments.prepare))
    else:
        _print(membership_changes.apply_change(arguments))
    return EXIT_OK


def _serve_home_broker(arguments: argparse.Namespace) -> int:
    from vicinal._standing.service.home_broker import DEFAULT_HOME_PORT, serve_home_broker

    port = DEFAULT_HOME_PORT if arguments.port is None else arguments.port
    with contextlib.suppress(Interrupted), retry_standard_streams():
        asyncio.run(await_until_signal(serve_home_broker(arguments.state, arguments.listen, port, _note)))
    return EXIT_OK


def _print(lines: list[str]) -> None:
    sys.stdout.write("".join(f"{line}\n" for line in lines))


def _note(line: str) -> None:
    sys.stderr.write(f"{line}\n")
