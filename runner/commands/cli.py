"""Entry point of the command line. Commands import heavy modules lazily to keep ``--help`` fast."""

from __future__ import annotations

import argparse
import json
import os.path
import sys
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal.broker._memory import is_out_of_memory, release_frames
from vicinal.runner import given
from vicinal.runner._platform import require_posix
from vicinal.runner.commands import _decide, _export, _new, completion, cut, record, run, standard_streams
from vicinal.runner.commands._scenario_arguments import add_scenario_arguments, scenario_from_arguments
from vicinal.runner.commands._standing import agent, ledger, network
from vicinal.runner.commands.check import command as check
from vicinal.runner.commands.compose import command as compose
from vicinal.runner.commands.deploy import command as deploy
from vicinal.runner.commands.deviate import command as deviate
from vicinal.runner.commands.doctor import command as doctor
from vicinal.runner.commands.ending import (
    EXIT_FAILED,
    EXIT_INTERRUPTED,
    EXIT_OK,
    EXIT_USER,
    hear_again,
    in_order,
    insisting,
    say,
    until_signal,
)
from vicinal.runner.commands.parser import Parser, add_examples
from vicinal.runner.commands.sweep import command as sweep
from vicinal.runner.errors import Interrupted, RunFailed, UserError
from vicinal.runner.record._consent import command_policy
from vicinal.runner.record._run_folder import newest
from vicinal.runner.show.figures import command as figures
from vicinal.runner.show.page import command as page

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence


def main(argv: Sequence[str] | None = None) -> int:
    """Parse the command line, run the command, and return the exit code.

    The code is 0 on success, 1 if the run or one of its checks failed, 2 for a user error or unwritable
    standard output, and 130 after Ctrl-C.
    """
    with standard_streams.standard():
        code = EXIT_OK
        try:
            standard_streams.flush()  # detect a closed standard output before doing any work
            try:
                code = _command(argv)
            finally:  # flush the output even when argparse raises SystemExit after --help
                standard_streams.flush()
        except standard_streams.OutputLost as error:
            return say(f"standard output: {error}", EXIT_USER)
        except standard_streams.ReaderLeft:
            pass  # a reader such as head or less closed the pipe, which is not an error
        return code


def _command(argv: Sequence[str] | None) -> int:
    arguments = _parser().parse_args(argv)
    try:
        with in_order(), insisting(), command_policy(no_code=getattr(arguments, "no_code", None)):
            code: int = arguments.command(arguments)
        return code
    except UserError as error:
        return say(error, EXIT_USER)
    except RunFailed as error:
        return say(error, EXIT_FAILED)
    except (Interrupted, KeyboardInterrupt) as error:
        return say(str(error) or "interrupted", EXIT_INTERRUPTED)
    except Exception as error:
        if not is_out_of_memory(error):
            raise
        release_frames(error)
        return say("out of memory; see docs/limits.md", EXIT_FAILED)
    finally:
        # When called from Python, the process outlives the command, so restore its signal handling.
        if argv is not None:
            hear_again()


def _parser() -> argparse.ArgumentParser:
    parser = Parser(
        prog="vicinal",
        description="Run allocation mechanisms and consensus among strategic agents that exchange\nMQTT "
        "messages only with their neighbours in a graph.",
    )
    parser.add_argument("--version", action="version", version=f"vicinal {version('vicinal')}")
    commands = parser.add_subparsers(title="commands", required=True, metavar="COMMAND")

    _add(commands, "run", "run a scenario and evaluate its outcome", run, run.main, scenario=True)
    _add(commands, "decide", "vote, assign or match from a file of preferences", _decide, _decide.main)
    recording = "record and evaluate a run whose agents are started separately"
    _add(commands, "record", recording, record, record.main, scenario=True)
    _add(commands, "check", "verify a finished run from its stored data", check, _check)
    compose_help = "generate a Docker Compose project for a scenario"
    _add(commands, "compose", compose_help, compose, _compose, scenario=True)
    deploying = _add(commands, "deploy", "generate Kubernetes manifests for a scenario", deploy, _deploy)
    add_scenario_arguments(deploying)
    _add(commands, "cut", "cut a link in a running network", cut, cut.cut)
    _add(commands, "heal", "restore one or all links that were cut", cut, cut.heal)
    _add(commands, "page", "show a run in a browser, live or replayed", page, _page)
    _add(commands, "network", "set up and operate a network that stays up", network, network.main)
    _add(commands, "agent", "run one owner's agent in such a network", agent, agent.main)
    _add(commands, "ledger", "show and compare the agents' shares and payments", ledger, ledger.main)

    simulate = commands.add_parser(
        "simulate", help="test mechanisms under random faults", description=_SIMULATE
    )
    simulate.add_argument(
        "scenario", metavar="SCENARIO", nargs="*", help="scenarios to simulate (default: random instances)"
    )
    simulate.add_argument(
        "--seeds", default="0-99", metavar="A-B", help="inclusive range of seeds (default: 0-99)"
    )
    simulate.add_argument("--jobs", type=int, default=1, metavar="J", help="worker processes (default: 1)")
    simulate.add_argument(
        "--set",
        action="append",
        default=[],
        metavar="KEY=VALUE",
        dest="overrides",
        help="override a key of the given scenarios (repeatable)",
    )
    simulate.add_argument("--json", action="store_true", help="print one JSON object")
    simulate.add_argument("--quiet", action="store_true", help="do not show progress")
    simulate.add_argument("--trace", action="store_true", help="print each seed's case and trace hash")
    simulate.set_defaults(command=_simulate)

    reproduce = commands.add_parser("reproduce", help="recompute published figures", description=_REPRODUCE)
    reproduce.add_argument(
        "what",
        metavar="NAME",
        help="the reproduction to run, such as chapter4 (Table 1 and Figures 12-15 of the thesis); an "
        "unknown name lists all",
    )
    reproduce.add_argument(
        "--seeds",
        metavar="A-B",
        help="seeds of the instances (default: depends on NAME; the medians of chapter4 need 0-4)",
    )
    reproduce.add_argument("--quick", action="store_true", help="skip the longest run")
    reproduce.add_argument(
        "--over",
        choices=("broker",),
        help="run one curve over the embedded broker instead (not supported by every reproduction)",
    )
    reproduce.add_argument(
        "--from",
        type=Path,
        metavar="DIR",
        dest="from_",
        help="report on the runs stored in DIR instead of running them",
    )
    reproduce.add_argument(
        "--out", type=Path, metavar="DIR", help="output directory (default: runs/NAME-<time>)"
    )
    reproduce.add_argument("--jobs", type=int, default=2, metavar="J", help="worker processes (default: 2)")
    reproduce.add_argument("--json", action="store_true", help="print one JSON object instead of the table")
    reproduce.add_argument("--quiet", action="store_true", help="do not show progress")
    reproduce.set_defaults(command=_reproduce)

    _add(commands, "plot", "plot finished runs or a sweep", figures, _plot)
    _add(commands, "export", "write the results of a run or a sweep as CSV", _export, _export.main)
    deviating = _add(
        commands,
        "deviate",
        "measure an agent's gain or loss from misreporting",
        deviate,
        deviate.main,
        scenario=True,
    )
    deviating.formatter_class = deviate.Help
    _add(
        commands,
        "sweep",
        "run a scenario over a grid of parameters and seeds",
        sweep,
        sweep.main,
        scenario=True,
    )
    _add(commands, "doctor", "check whether this machine can run agents", doctor, _doctor)
    completing = partial(completion.main, parser=_parser)
    _add(commands, "completion", "print a shell completion script", completion, completing)

    _add(commands, "new", "write a commented scenario to start from", _new, _new.main)
    schema = commands.add_parser("schema", help="print the JSON schema of scenario files, for editors")
    schema.set_defaults(command=_new.print_schema)

    scenarios = commands.add_parser("scenarios", help="list the bundled scenarios")
    scenarios.set_defaults(command=_scenarios)

    show = commands.add_parser(
        "show", help="print a resolved scenario with its graph, or the result of a run"
    )
    add_scenario_arguments(show)
    show.add_argument("--json", action="store_true", help="print the resolved scenario as JSON")
    show.set_defaults(command=_show)
    add_examples(parser)
    return parser


def _add(
    commands: Any,
    name: str,
    summary: str,
    module: Any,
    main: Callable[[argparse.Namespace], int],
    *,
    scenario: bool = False,
) -> argparse.ArgumentParser:
    """Add a command whose module defines ``DESCRIPTION``, ``EXAMPLES`` and ``add_arguments``."""
    parser: argparse.ArgumentParser = commands.add_parser(
        name,
        help=summary,
        description=module.DESCRIPTION,
        epilog=module.EXAMPLES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    if scenario:
        add_scenario_arguments(parser)
    module.add_arguments(parser)
    parser.set_defaults(command=main)
    return parser


_SIMULATE = """\
For each seed, generate a network, a mechanism and a random fault schedule, and
run them in virtual time. Check that the result equals that of a sequential run
bit for bit, that no agent stops early, and that the run ends once the faults
have ceased. The exit code is 1 if a seed fails; the seed is enough to replay
it."""


_REPRODUCE = """\
Rerun the numerical experiments of a publication with vicinal's agents, record
them, plot the figures, and compare each published value with the recomputed
one. The exit code is 1 if a value differs and the difference is not a known
one."""


def _compose(arguments: argparse.Namespace) -> int:
    require_posix("vicinal compose")
    return compose.compose(scenario_from_arguments(arguments), arguments)


def _deploy(arguments: argparse.Namespace) -> int:
    require_posix("vicinal deploy")
    return deploy.deploy(scenario_from_arguments(arguments), arguments)


def _newest(path: Path) -> Path:
    """If ``path`` is a folder of runs, return its newest run directory and name that run on stderr. Otherwise
    return ``path`` unchanged.
    """
    found = newest(path) if os.access(path, os.X_OK) else path
    if found != path:
        sys.stderr.write(f"note: using the newest run, {found}\n")
    return found


def _check(arguments: argparse.Namespace) -> int:
    if arguments.probe:
        require_posix("--probe")
    arguments.run = _newest(arguments.run)
    return check.main(arguments)


def _plot(arguments: argparse.Namespace) -> int:
    if any(os.path.isfile(path / "sweep.json") for path in arguments.runs):
        return sweep._plot(arguments)
    arguments.runs = [_newest(path) for path in arguments.runs]
    return figures.main(arguments)


def _page(arguments: argparse.Namespace) -> int:
    return page.page(arguments, until_signal)


def _doctor(arguments: argparse.Namespace) -> int:
    arguments.overrides, arguments.seed = [], None
    return doctor.main(
        arguments, scenario_from_arguments(arguments) if arguments.scenario is not None else None
    )


def _simulate(arguments: argparse.Namespace) -> int:
    from vicinal.runner.commands.simulate.command import main as simulate

    return simulate(arguments)


def _reproduce(arguments: argparse.Namespace) -> int:
    from vicinal.runner.commands.reproduce.command import main as reproduce

    return reproduce(arguments)


def _scenarios(arguments: argparse.Namespace) -> int:
    from vicinal.topologies import bundled

    rows = bundled()
    width = max(len(name) for name, _, _ in rows)
    for name, title, _ in rows:
        sys.stdout.write(f"{name:<{width}}  {title}\n")
    return EXIT_OK


def _show(arguments: argparse.Namespace) -> int:
    if given._is_run_directory(arguments.scenario):
        from vicinal.runner.commands.show import _show_run

        _show_run(arguments)
        return EXIT_OK
    loaded = scenario_from_arguments(arguments)
    if arguments.json:
        sys.stdout.write(json.dumps(loaded.resolved(), indent=2, allow_nan=False) + "\n")
        return EXIT_OK
    import shutil

    from vicinal.runner.commands.show import describe

    sys.stdout.write(describe(loaded, shutil.get_terminal_size((100, 24)).columns))
    return EXIT_OK


if __name__ == "__main__":
    sys.exit(main())
