"""``vicinal deviate --equilibrium``: let every agent lie, and print where play settles."""

from typing import TYPE_CHECKING

from rich.console import Console
from rich.text import Text

from vicinal._base.amounts import format_amount
from vicinal._base.spelling import format_count
from vicinal._base.system.private_folders import remove_unused_folder
from vicinal._cli import standard_streams
from vicinal._results.record.run_files import directory
from vicinal._show.figures.canvas import warn_unless_matplotlib
from vicinal._show.progress_counter import ProgressCounter
from vicinal._show.result_table import create_titled_table
from vicinal._show.terminal_text import print_lines, print_styled_table
from vicinal._studies.deviate.equilibria import (
    DEFAULT_ITERATIONS,
    EquilibriumOptions,
    describe_all_profiles,
    describe_unsettled_plays,
    search_equilibria,
)
from vicinal.interface._false_inputs.input_changes import format_value
from vicinal.interface.direct import DirectMechanism

if TYPE_CHECKING:
    import argparse

    from vicinal._studies.deviate.equilibria import Equilibria, Equilibrium
    from vicinal.topologies import LoadedScenario


def run_equilibrium_search(loaded: LoadedScenario, agents: list[str], arguments: argparse.Namespace) -> int:
    """Search for equilibria, and store and print them. Return 0, also if play does not settle."""
    options = EquilibriumOptions(
        agents=agents,
        runs=arguments.runs,
        starts=arguments.starts or 0,
        iterations=DEFAULT_ITERATIONS if arguments.iterations is None else arguments.iterations,
        tolerance=arguments.tolerance,
        any_sign=arguments.any_sign,
    )
    options.require_valid("--{} {}")
    error_console = Console(stderr=True, emoji=False)
    should_plot = loaded.spec.record.plot and warn_unless_matplotlib(error_console)
    # A directory that cannot be made must be refused before a long search.
    out = None if arguments.out is None else directory.create_run_directory(arguments.out, "equilibrium")
    try:
        with ProgressCounter(error_console, "runs", quiet=arguments.quiet) as counter:
            equilibria = search_equilibria(loaded, options, counter.advance)
    except BaseException:
        if out is not None:
            remove_unused_folder(out)  # so that the same command can be given again
        raise
    out = out or directory.create_run_directory(None, directory.new_run_id(f"equilibrium-{loaded.spec.name}"))
    data = equilibria.as_dict()
    directory.write_json(out / "equilibria.json", data)
    if should_plot:
        equilibria.plot(out / "equilibria.png")
    if arguments.json:
        standard_streams.write_json(data | {"directory": str(out)})
        return 0
    console = Console(emoji=False, highlight=False, markup=False)
    print_lines([_summarise(equilibria)], console)
    for equilibrium in equilibria:
        _print_equilibrium(equilibrium, equilibria, console)
    print_lines(_list_remarks(equilibria, loaded), console)
    console.print(f"{'figure and numbers' if should_plot else 'numbers'}: {out}", soft_wrap=True)
    return 0


def _summarise(equilibria: Equilibria) -> str:
    runs = format_count(sum(play.runs for play in equilibria.plays) + equilibria.profiles, "run")
    effort = f"({format_count(len(equilibria.plays), 'start')}, {runs})"
    if not equilibria:
        proof = ", and no pure one exists" if equilibria.exact else ""
        return f"no equilibrium was found{proof} {effort}"
    count = "1 equilibrium," if len(equilibria) == 1 else f"{len(equilibria)} equilibria, the worst"
    return f"{count} with {_describe_welfare(equilibria[0], equilibria)} {effort}"


def _describe_welfare(equilibrium: Equilibrium, equilibria: Equilibria) -> str:
    text = f"the welfare {format_amount(equilibrium.welfare)}"
    if equilibrium.welfare_ratio is not None:
        return f"{text}, {100 * equilibrium.welfare_ratio:.4g} % of the optimum"
    if equilibria.optimal_welfare is not None:
        return f"{text}, where the optimum is {format_amount(equilibria.optimal_welfare)}"
    return text


def _print_equilibrium(equilibrium: Equilibrium, equilibria: Equilibria, console: Console) -> None:
    table = create_titled_table("", console)
    for heading in ("agent", "true input", "report", "allocation", "payment"):
        table.add_column(heading, justify="left" if heading == "agent" else "right", overflow="fold")
    truth = equilibrium.reports | equilibria.plays[0].reports[0]
    for agent, amounts in equilibrium.allocation.items():
        values = (
            truth.get(agent, ""),
            equilibrium.reports.get(agent, ""),
            amounts,
            equilibrium.payment[agent],
        )
        cells = (equilibria.names.get(agent, agent), *(format_value(value, digits=4) for value in values))
        table.add_row(*map(Text, cells))
    print_styled_table(table, console)
    gain = f"the largest further gain that was found is {format_amount(equilibrium.remaining_gain, 2)}"
    if equilibrium.exact:
        gain += "; this is exact, since every report of the declared type was tried"
    line = gain if len(equilibria) == 1 else f"{_describe_welfare(equilibrium, equilibria)}; {gain}"
    print_lines([line], console)


def _list_remarks(equilibria: Equilibria, loaded: LoadedScenario) -> list[str]:
    lines = describe_unsettled_plays(equilibria.plays)
    if equilibria.exact:
        lines.append(describe_all_profiles(equilibria))
    if not equilibria:
        return lines if equilibria.exact else [*lines, "That is no proof that there is none."]
    if honest := [
        equilibria.names.get(i, i) for i in equilibria[0].reports if i not in equilibria.plays[0].reports[0]
    ]:
        lines.append(f"Held to the truth, whether or not a lie would pay: {', '.join(honest)}.")
    scope = (
        "among all declared reports"
        if all(equilibrium.exact for equilibrium in equilibria)
        else "as far as the search can see"
    )
    if not isinstance(loaded.family, DirectMechanism):
        scope += ", and within the scenario's family of utilities"
    claim = f"These are pure equilibria under complete information, {scope}."
    if equilibria.profiles:
        return [*lines, claim]
    hint = "" if len(equilibria.plays) > 1 else "; --starts looks for more"
    return [*lines, f"{claim} Worse ones may exist{hint}."]
