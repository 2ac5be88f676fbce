"""``vicinal new`` and ``vicinal schema``: help with writing scenario files."""

import json
import shlex
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.user_errors import as_user_error
from vicinal._results.record.run_files.files import write_file_atomically
from vicinal.errors import UserError

if TYPE_CHECKING:
    import argparse

DESCRIPTION = """\
Write a short scenario that runs as it is, with a few words on each key. The
schema vicinal.schema.json is written beside it, so that editors can complete and
check all other keys. Without FILE, print the scenario."""
EXAMPLES = """examples:
  vicinal new street.toml
  vicinal new vote.toml --mechanism apex-voting
  vicinal new gossip.toml --mechanism consensus
  vicinal new mine.toml --mechanism protocol    # also writes my_protocol.py, unless it exists
  vicinal new agents.toml --mechanism async     # also writes my_agent.py, unless it exists
"""
SCHEMA_FILE = "vicinal.schema.json"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of ``vicinal new``."""
    parser.add_argument("file", type=Path, nargs="?", metavar="FILE", help="the TOML file to create")
    parser.add_argument("--mechanism", metavar="NAME", help="the mechanism to run (default: private-goods)")


def main(arguments: argparse.Namespace) -> int:
    """Write a template scenario for the chosen mechanism. Raise UserError if the file already exists or the
    mechanism has no template.
    """
    from vicinal.interface import plugins
    from vicinal.topologies import ScenarioError
    from vicinal.topologies._authoring.template import TEMPLATE_MODULES, build_template

    path = arguments.file
    mechanism = arguments.mechanism or (
        str(path) if str(path) in plugins.mechanism_names() else plugins.DEFAULT_PLUGIN_NAME
    )
    with as_user_error(ScenarioError):
        text = build_template(mechanism)
    if path is None:
        sys.stdout.write(text)
        return 0
    if not path.name or path.suffix not in ("", ".toml"):
        raise UserError(f"{path}: expected the name of a .toml file")
    path = path.with_suffix(".toml")
    modules = TEMPLATE_MODULES.get(mechanism, {})
    extra_files = {name: code for name, code in modules.items() if not path.with_name(name).exists()}
    extra_files[SCHEMA_FILE] = _format_schema()
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch(exist_ok=False)
        try:
            write_file_atomically(path, f"#:schema ./{SCHEMA_FILE}\n{text}".encode())
            for name, content in extra_files.items():
                write_file_atomically(path.with_name(name), content.encode())
        except OSError:
            path.unlink()
            raise
    except OSError as error:
        raise UserError(f"{error.filename or path}: {error.strerror}; choose another name") from None
    sys.stdout.write(
        f"wrote {path} ({mechanism}) and {' and '.join(extra_files)}\n"
        f"next: vicinal run {shlex.quote(str(path))}\n"
    )
    return 0


def print_schema(arguments: argparse.Namespace) -> int:
    """Print the JSON schema of scenario files."""
    sys.stdout.write(_format_schema())
    return 0


def _format_schema() -> str:
    from vicinal.topologies._authoring.schema import build_schema

    return json.dumps(build_schema(), indent=1) + "\n"
