"""``vicinal cut`` and ``vicinal heal``: cut and restore links in a running network."""

import json
import subprocess
import sys
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.spelling import format_name_list
from vicinal._base.user_errors import report_unwritable
from vicinal.errors import UserError
from vicinal.runner._launch.faults import link_cuts

if TYPE_CHECKING:
    import argparse

DESCRIPTION = """\
Cut or restore the link between two neighbours in an active run or Compose
project. While the link is cut they receive no messages from each other, and
react as the scenario's `recovery.on_down` specifies. The run does not time out
meanwhile."""
EXAMPLES = """examples:
  vicinal cut a03 a07               # in the most recent run in runs/
  vicinal heal a03 a07
  vicinal heal                      # restore all links
  vicinal cut a03 a07 --run er-31   # in the Compose project in the directory er-31
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments that select the link and the run."""
    parser.add_argument("agents", nargs="*", metavar="AGENT", help="the ids of two neighbouring agents")
    parser.add_argument(
        "--run",
        type=Path,
        default=Path("runs"),
        metavar="DIR",
        help="a run directory, a directory of runs, or a Compose project (default: runs)",
    )


def cut_link(arguments: argparse.Namespace) -> int:
    """Cut the link between the two agents named on the command line, so that it carries no messages."""
    return _change_cut_links(arguments.run, arguments.agents, severed=True)


def heal_links(arguments: argparse.Namespace) -> int:
    """Restore the cut link between the two given agents, or all cut links if no agents are given."""
    return _change_cut_links(arguments.run, arguments.agents, severed=False)


def _change_cut_links(path: Path, agents: list[str], *, severed: bool) -> int:
    if len(set(agents)) != 2 and (agents or severed):
        raise UserError(f"got {' '.join(agents) or 'no agents'}; expected two neighbouring agents")
    is_project = (path / "compose.yaml").exists()
    folder = path if is_project else _find_live_run(path)
    neighbours = _read_neighbours(folder, is_project)
    if agents:
        _require_neighbours(folder, agents, neighbours)

    before = link_cuts.read_cut_links(folder)
    after = []  # without agents, every link is restored
    if agents:
        link = (min(agents), max(agents))
        after = [other for other in before if other != link]
        if severed:
            after.append(link)
    with report_unwritable(folder / link_cuts.CUTS_FILE_NAME):
        link_cuts.write_cut_links(folder, after)
    if is_project:
        _write_cuts_to_containers(folder, {agent for link in (*before, *after) for agent in link}, after)
    listed = format_name_list([f"{i} to {j}" for i, j in sorted(after)])
    sys.stdout.write(f"{folder}: cut links: {listed or 'none'}\n")
    return 0


def _require_neighbours(folder: Path, agents: list[str], neighbours: Mapping[str, Collection[str]]) -> None:
    """Raise ``UserError`` unless the agents exist, and the first two are neighbours."""
    for agent in agents:
        if agent not in neighbours:
            raise UserError(
                f"{folder}: has no agent {agent!r}; expected one of {format_name_list(sorted(neighbours))}"
            )
    first, second = agents[:2]
    if second not in neighbours[first]:
        raise UserError(
            f"{folder}: {first} and {second} are not neighbours; expected {first} and one of "
            f"{format_name_list(sorted(neighbours[first]))}"
        )


def _find_live_run(path: Path) -> Path:
    from vicinal._results.record.run_files.run_folder import resolve_newest_run
    from vicinal._show.page.scene import read_live_info

    run = resolve_newest_run(path)
    if not (run / "meta.json").exists():
        raise UserError(f"{path}: contains no run; pass the directory of an active run with --run")
    if any((run / name).exists() for name in ("result.json", "failed.json")):
        raise UserError(f"{run}: has ended; links can be changed only in an active run")
    if read_live_info(run) is None:
        raise UserError(f"{run}: its runner is not running; links can be changed only in an active run")
    return run


def _read_neighbours(folder: Path, is_project: bool) -> dict[str, set[str]]:
    """Return each agent's neighbours, ignoring edge direction."""
    from vicinal._deploy.compose import setup_settings
    from vicinal.topologies import load_scenario

    if is_project and (folder / setup_settings.SETUP_FILE).exists():
        loaded, _ = setup_settings.SetupSettings.read(folder).load_scenario_and_plan(folder)
    else:
        loaded = load_scenario(folder / ("secrets/scenario.json" if is_project else "resolved.json"))
    graph = loaded.graph
    return {i: {*graph.successors(i), *graph.predecessors(i)} for i in loaded.agents}


def _write_cuts_to_containers(project: Path, agents: set[str], links: link_cuts.Links) -> None:
    """Write the list of cut links into the containers of these agents."""
    from vicinal._deploy.compose.services import CUTS_FILE

    command = ["docker", "compose", "--project-directory", str(project), "exec", "-T"]
    for service in sorted({_service_of_agent(project, agent) for agent in agents}):
        process = subprocess.run(
            [*command, service, "sh", "-c", f"cat > {CUTS_FILE}"],
            input=json.dumps(links).encode(),
            capture_output=True,
            check=False,
        )
        if process.returncode:
            error_lines = process.stderr.decode(errors="replace").strip().splitlines() or ["no reason given"]
            raise UserError(
                f"{service}: cannot update the container ({error_lines[-1]}); "
                "check that the project is running"
            )


def _service_of_agent(project: Path, agent: str) -> str:
    """Return the name of the Compose service that runs an agent."""
    from vicinal._deploy.compose import setup_settings

    if (project / setup_settings.SETUP_FILE).exists():
        _, plan = setup_settings.SetupSettings.read(project).load_scenario_and_plan(project)
        for host in plan.seats:
            if agent in host.agents:
                return host.service
    if (project / "secrets" / f"agent-{agent}.json").exists():
        return f"agent-{agent}"
    for path in (project / "secrets").glob("host-*.json"):
        if any(entry["part"]["agent"] == agent for entry in json.loads(path.read_bytes())["agents"]):
            return path.stem
    raise UserError(f"{project}: no container hosts {agent}; regenerate the project with `vicinal compose`")
