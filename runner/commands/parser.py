"""Help examples, and an argument parser that suggests corrections for typing errors."""

from __future__ import annotations

import argparse
import re
from typing import TYPE_CHECKING, Any, NoReturn

from vicinal.interface.nearest import did_you_mean

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

FIRST = """examples:
  vicinal doctor                     # check the installation
  vicinal scenarios                  # list the bundled scenarios
  vicinal run star-9                 # run nine agents over an embedded MQTT broker
  vicinal plot runs/RUN              # plot the convergence of that run
  vicinal COMMAND --help
"""
# Examples for the commands whose modules define none.
EXAMPLES: Mapping[str, str] = {
    "show": """examples:
  vicinal show directed-8
  vicinal show my-scenario.toml --set environment.eta=10.0 --json
""",
    "scenarios": """examples:
  vicinal scenarios
  vicinal scenarios | grep network
""",
    "simulate": """examples:
  vicinal simulate --seeds 0-99 --jobs 2      # 100 random networks, each with random faults
  vicinal simulate --seeds 42-42 --trace      # replay one seed and print its case
  vicinal simulate star-9 --seeds 0-9         # one scenario under ten fault schedules
""",
    "reproduce": """examples:
  vicinal reproduce chapter4 --quick                            # without the longest run
  vicinal reproduce chapter4 --seeds 0-4 --out runs/chapter4    # medians of five instances
  vicinal reproduce chapter4 --from runs/chapter4               # report on stored runs
""",
}


class Parser(argparse.ArgumentParser):
    """A parser that suggests the nearest match for an unknown command, choice or option."""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        # Treat ``-1:1:5`` and ``-1,0,1`` as values. No option name starts with a digit.
        self._negative_number_matcher = re.compile(r"-\.?\d")

    def error(self, message: str) -> NoReturn:
        """Print the usage and the error, then exit with code 2."""
        choice = re.search(r"invalid choice: '?([^' ]+)'? \(choose from (.*)\)", message)
        if choice is not None:
            message += did_you_mean(choice[1], re.findall(r"[\w.-]+", choice[2]))
        elif message.startswith("unrecognized arguments:"):
            known = {option for parser in _all(self) for option in parser._option_string_actions}
            odd = [word.partition("=")[0] for word in message.split() if word.startswith("--")]
            # An option of another command would match itself, so suggest nothing in that case.
            message += did_you_mean(odd[0], known) if odd and odd[0] not in known else ""
        super().error(message)


def _all(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    """Yield the parser and all its subparsers."""
    yield parser
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for command in action.choices.values():
                yield from _all(command)


def add_examples(parser: argparse.ArgumentParser) -> None:
    """Append examples to the main help and to each command's help that has none."""
    for each in _all(parser):
        examples = FIRST if each is parser else EXAMPLES.get(each.prog.split()[-1])
        if each.epilog is None and examples is not None:
            each.epilog, each.formatter_class = examples, argparse.RawDescriptionHelpFormatter
