"""``vicinal decide``: vote, assign or match from files of preferences, without a scenario file."""

import argparse
import json
import re
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._cli import run_command
from vicinal._cli.scenario_arguments import add_set_argument, print_notes
from vicinal.errors import UserError

if TYPE_CHECKING:
    from vicinal.topologies import LoadedScenario

DESCRIPTION = """\
Read preferences from a PrefLib file, a spreadsheet or a form's export, and
print the winner (vote), each agent's item (assign) or the pairs (match).
Agents bid equal budgets of tokens; the result is drawn from the lottery that
their bids produce. With --rule total, the outcome with the highest total score
wins instead. All agents run in this process."""
EXAMPLES = """examples:
  vicinal decide vote lunch.soc
  vicinal decide vote poll.csv --rule total
  vicinal decide vote umfrage.csv --rule total --cells Ja=1,Vielleicht=0.5
  vicinal decide vote form.csv --names Who --columns Lake Hill --cells ranks
  vicinal decide assign form.csv --capacity 2 --capacity Morning=4
  vicinal decide assign projects.soi --only-ranked
  vicinal decide match mentors.csv students.csv --forbid Ada Ben
  vicinal decide match mentors.csv students.csv --rule total --capacity 2

cells and columns:
  N/A, -, undervote and None count as empty, but in a vote with one question None is a choice.
  In a table without names, a column Count or Votes says how many people cast each ballot.
  Tied ranks get their mean score. Unranked items tie for the last ranks.
  Choices that differ only in case, accents or final punctuation are merged.
  A few words in --columns select every column that has them; list choices best first.
  With --cells 2=1,1=0.5, a column of mostly other numbers is not read; add 0=0 for it.
  match has no --columns. A column `alone` rates staying unmatched, which else ranks last.

places:
  A table of capacities must list every chosen item, unless N is given too. In a wider
  table, call the limit Places. An agent for which no place is left gets (nothing).

results:
  The lottery runs 2,000 rounds, or 4,000 with more items than agents. An alternative
  cannot win it if another is as good for all voters and better for some.
  --json has drawn_names, tally, ranks and rank_counts. `vicinal export` and `vicinal check`
  take the run, and `vicinal run DIR/resolved.json` repeats it over a broker.
"""
# The seconds between lines of progress, if the output is not a terminal.
_PROGRESS_SECONDS = 5.0
_INAPPLICABLE_OPTIONS = {
    "vote": ("capacity", "forbid", "only_ranked"),
    "assign": (),
    "match": ("columns",),
}
# One mark of the option --cells. Its score may have a decimal comma.
_MARK = re.compile(r"\s*([^=,\s][^=]*?)\s*=\s*(-?\d{1,9}(?:[.,]\d{1,9})?)\s*(?:[,;]|$)")


def _parse_cells(text: str) -> str | dict[str, float]:
    if text in ("scores", "ranks", "choices"):
        return text
    if not text or _MARK.sub("", text):
        expected = "scores, ranks, choices, or marks with their scores, such as Ja=1,Vielleicht=0.5"
        raise argparse.ArgumentTypeError(f"invalid choice: {text!r}; expected {expected}")
    return {word: float(score.replace(",", ".")) for word, score in _MARK.findall(text)}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of ``vicinal decide``."""
    add = parser.add_argument
    add("decision", choices=tuple(_INAPPLICABLE_OPTIONS), help="the kind of decision")
    add("files", type=Path, nargs="+", metavar="FILE", help="the preferences; match takes a table per side")
    add(
        "--capacity",
        action="append",
        default=[],
        metavar="N|ITEM=N|FILE",
        help="places in every item, in one, or from a table (repeatable; default: equal, enough for all); "
        "with match --rule total, the partners of each row of the first file",
    )
    add(
        "--forbid",
        action="append",
        nargs=2,
        default=[],
        metavar="NAME",
        help="never give this agent this item or partner (repeatable)",
    )
    add(
        "--rule",
        choices=("lottery", "total"),
        default="lottery",
        help="lottery (default): bid with tokens, then draw; total: take the highest total score",
    )
    add("--only-ranked", action="store_true", help="forbid everything that an agent did not rank or tick")
    add(
        "--cells",
        type=_parse_cells,
        metavar="KIND|WORD=N,...",
        help="what a table's cells hold: scores (highest is best), ranks (1 is best), choices (their names), "
        "or marks such as Ja=1,Vielleicht=0.5",
    )
    add(
        "--keep-last",
        action="store_true",
        help="keep only each person's last response, by timestamp or else by row",
    )
    add("--ranks", metavar="SCORES", help="scores of the ranks: linear (default), harmonic, or like 5,3,1")
    add("--columns", nargs="+", metavar="NAME", help="the columns that hold scores, ranks or choices")
    add(
        "--names",
        action="append",
        default=[],
        metavar="COLUMN",
        help="the column that names the agents; '' if it has no heading, or none to number them "
        "(repeat it for first and last names; default: detected)",
    )
    add("--decimal", choices=(".", ","), metavar="MARK", help="decimal mark, . or , (default: detected)")
    add("--encoding", metavar="NAME", help="encoding of files that are not UTF-8 or UTF-16, such as cp1252")
    add(
        "--sheet",
        action="append",
        default=[],
        metavar="NAME",
        help="worksheet of an .xlsx workbook, if several are filled (repeat it for the table of capacities)",
    )
    add_set_argument(parser, "override a key of the scenario: --set mechanism.rounds=500 (repeatable)")
    add("--seed", type=int, metavar="S", help="seed of the draw (default: 0)")
    add("--out", type=Path, metavar="DIR", help="run directory (default: runs/<run id>)")
    add("--json", action="store_true", help="print one JSON object instead of the table")
    add("--quiet", action="store_true", help="do not show progress")


def main(arguments: argparse.Namespace) -> int:
    """Run the vote, assignment or matching, and return the exit code. Execution and output are those of
    ``vicinal run --lockstep --agents``.
    """
    loaded = build_scenario(arguments)
    print_notes(loaded)
    parser = argparse.ArgumentParser()
    run_command.add_arguments(parser)
    options = parser.parse_args(["--lockstep", "--agents"], arguments)
    # On the star of agents, a decision takes two message rounds, and the start and the end a few more.
    are_rounds_known = arguments.rule != "total" and not any(
        text.startswith("topology") for text in arguments.overrides
    )
    rounds = 2 * loaded.spec.mechanism.rounds + 10 if are_rounds_known else None
    return run_command.run_scenario(loaded, options, total=rounds, every=_PROGRESS_SECONDS)


def build_scenario(arguments: argparse.Namespace) -> LoadedScenario:
    """Build the scenario for the given files and options.

    Raises:
        UserError: if a file or option is invalid.
    """
    from vicinal.interface import plugins
    from vicinal.interface.errors import ScenarioError
    from vicinal.topologies._sections.overrides import apply_overrides
    from vicinal.topologies.scenario import as_scenario_errors, resolve_scenario

    decision, files = arguments.decision, arguments.files
    if len(files) != (2 if decision == "match" else 1):
        expected = "two files, one for each side" if decision == "match" else "one file"
        raise UserError(f"decide {decision}: expected {expected}; got {len(files)}")
    for option in _INAPPLICABLE_OPTIONS[decision]:
        if getattr(arguments, option):
            raise UserError(f"--{option.replace('_', '-')} does not apply to decide {decision}")
    if decision == "match" and arguments.capacity and arguments.rule != "total":
        raise UserError("--capacity does not apply to decide match, unless you give --rule total")
    label, notes = Path(f"decide {decision}"), list[str]()
    try:
        with as_scenario_errors(label, {}, {}):
            data = plugins.load_decision_builder(decision)(arguments, notes)
        if arguments.rule == "total":
            data["mechanism"]["rule"] = "total"
        data["title"] = f"{decision.capitalize()}: {', '.join(path.name for path in files)}"
        data["name"] = f"decide-{decision}"
        if arguments.seed is not None:
            data["seed"] = arguments.seed
        origin = apply_overrides(data, arguments.overrides)
        loaded = resolve_scenario(label, json.dumps(data, default=str), data, origin)
    except ScenarioError as error:
        # The error names keys of a scenario file, but the user gave command-line options. Replace each key
        # with the corresponding option.
        text = re.sub(r"environment\.(columns|decimal|encoding)( = \[\.\.\.\]| =)?", r"--\1", str(error))
        raise UserError(text.replace("environment.file: ", "").replace("`sheet`", "--sheet")) from None
    return loaded._with_notes((*notes, *loaded.notes))
