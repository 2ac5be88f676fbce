"""``vicinal completion``: print a completion script for bash or zsh.

shtab generates the script from the argument parser. It is self-contained, so completing a word does not start
Python, but it must be regenerated when commands or bundled scenarios change.
"""

import argparse
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from vicinal._base.system.installation import install_command
from vicinal.errors import UserError

SHELLS = ("bash", "zsh")
DESCRIPTION = """\
Print a shell script that completes commands, options, files, bundled
scenarios, metrics and the keys of --set."""
EXAMPLES = """examples:
  source <(vicinal completion bash)                     # add to ~/.bashrc to make it permanent
  vicinal completion zsh > ~/.zfunc/_vicinal            # must be in $fpath before compinit runs
"""

# Metavars of the arguments that take a file or a directory.
_FILE_METAVARS = ("FILE",)
_FOLDER_METAVARS = ("DIR", "RUN", "RUNS", "CHECKOUT")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of ``vicinal completion``."""
    parser.add_argument("shell", choices=SHELLS, help="the shell to generate the script for")


def main(arguments: argparse.Namespace, parser: Callable[[], argparse.ArgumentParser]) -> int:
    """Print the completion script for ``arguments.shell``.

    Args:
        arguments: the parsed command line.
        parser: a function that builds the parser to generate completions for.
    Raises:
        UserError: if shtab is missing.
    """
    try:
        import shtab
    except ImportError:
        raise UserError(f"no completion: shtab is missing; {install_command('shtab')}") from None
    main_parser = parser()
    candidates = _completion_candidates()
    for action in _walk_arguments(main_parser):
        kind = _completion_kind(action)
        if kind is not None:
            action.complete = {  # type: ignore[attr-defined]
                "file": shtab.FILE,
                "folder": shtab.DIRECTORY,
            }.get(kind) or dict.fromkeys(SHELLS, f"_vicinal_{kind}")
    preamble: Any = {
        "bash": _bash_functions(candidates),
        "zsh": _zsh_functions(candidates),
    }  # shtab's annotations omit the dict form
    script = shtab.complete(main_parser, arguments.shell, preamble=preamble)
    sys.stdout.write(script)
    return 0


# Names of recorded quantities to offer as completions. Most runs record these; a mechanism may add others.
QUANTITIES = ("allocations", "prices", "taxes", "residuals", "loads", "estimates", "counts")


def _completion_candidates() -> dict[str, Sequence[str]]:
    """Return the completion candidates for each kind of argument."""
    from vicinal._cli.plot_command import FORMATS
    from vicinal.interface import plugins
    from vicinal.topologies import bundled
    from vicinal.topologies._loading.validation_errors import list_settable_keys

    return {
        "scenario": [name for name, _, _ in bundled()],
        "key": list_settable_keys(),
        "metric": ("convergence", "messages", "graph", *QUANTITIES, "outcome"),
        "value": QUANTITIES,
        "format": FORMATS,
        "published": list(plugins.reproductions()),
    }


def _completion_kind(action: argparse.Action) -> str | None:
    """Decide what the shell should offer as completions for an argument's value.

    Return ``"file"``, ``"folder"``, a key of ``_completion_candidates()``, or None if none applies.
    """
    if action.metavar == "SCENARIO":
        return "scenario"
    if action.metavar == "KEY=VALUE":
        return "key"
    if action.dest == "what":
        return "metric" if action.option_strings else "published"
    if action.dest == "nodes":
        return "value"
    if action.dest == "format" and action.choices is None:
        return "format"
    if action.metavar in _FILE_METAVARS:
        return "file"
    return "folder" if action.metavar in _FOLDER_METAVARS else None


def _walk_arguments(parser: argparse.ArgumentParser) -> Iterator[argparse.Action]:
    """Yield the arguments of a parser and, recursively, of its subcommands."""
    for action in parser._actions:
        yield action
        if isinstance(action, argparse._SubParsersAction):
            for listed in action._choices_actions:
                # Use the short help as the description, because zsh lists each command on one line.
                action.choices[listed.dest].description = listed.help
            for command in action.choices.values():
                yield from _walk_arguments(command)


def _bash_functions(candidates: Mapping[str, Sequence[str]]) -> str:
    """Return bash functions that complete the word $1, or the last item of a comma-separated list."""
    functions = []
    for kind, names in candidates.items():
        lines = [f'  compgen -W "{" ".join(names)}" -- "$1"']
        if kind == "scenario":
            lines += ['  compgen -f -X "!*.toml" -- "$1"', '  compgen -d -- "$1"']
        if kind == "metric":
            lines = [
                '  local done=""',
                '  [[ "$1" == *,* ]] && done="${1%,*},"',
                f'  compgen -P "$done" -W "{" ".join(names)}" -- "${{1##*,}}"',
            ]
        functions.append("\n".join([f"_vicinal_{kind}() {{", *lines, "}"]))
    return "\n".join(functions)


def _zsh_functions(candidates: Mapping[str, Sequence[str]]) -> str:
    functions = []
    for kind, names in candidates.items():
        line = f"  compadd -- {' '.join(names)}"
        if kind == "scenario":
            line = f"  compadd -- {' '.join(names)}\n  _files -g '*.(toml|json)'"
        if kind == "metric":
            line = f"  _values -s , {kind} {' '.join(names)}"
        if kind == "key":
            line = f"  compadd -S = -- {' '.join(names)}"
        functions.append(f"_vicinal_{kind}() {{\n{line}\n}}")
    return "\n".join(functions)
