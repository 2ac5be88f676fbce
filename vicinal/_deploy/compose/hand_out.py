"""``vicinal.compose``: write a call's code and scenario as files, and a project around them."""

import os
import re
import shlex
import subprocess
import sys
import tomllib
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Unpack

from vicinal._base.notice import Notice
from vicinal._base.spelling import format_count, format_name_list, inherit_spelling, spell_option
from vicinal._caller.request.keywords import AgentArgument, ProblemKeywords, Warn
from vicinal._caller.request.notices import skip_ignored
from vicinal._caller.request.ways import explain_keyword
from vicinal._caller.scenario_variables import list_process_notices, refuse_faults, require_known_variables
from vicinal._deploy.compose.build_context import describe_copies
from vicinal._deploy.compose.held_secrets import (
    describe_secrets,
    hold_back_in_scenario,
    replace_secret_values,
)
from vicinal._deploy.compose.pins import (
    choose_packages,
    describe_git_need,
    describe_pins,
    describe_replaced_forks,
)
from vicinal._deploy.compose.project_code import ProjectCode, collect_code
from vicinal._deploy.compose.scenario_text import choose_sections, describe_arrows, format_scenario
from vicinal._deploy.compose.written_files import README, replace_files
from vicinal._results.record.run_files.stored_arrays import explain_array_errors
from vicinal._show.page.address import DEFAULT_PAGE_PORT, PAGE_PORT_VARIABLE
from vicinal.errors import UserError
from vicinal.node._user_code.given_code import keeps_given_code
from vicinal.node._user_code.importable import assign_import_path
from vicinal.node._user_code.scripts.secret_texts import SecretTexts
from vicinal.node.protocol._rules.utility_tables import list_utility_functions
from vicinal.node.secret_values import SECRET_VALUES_FILE
from vicinal.runner import api
from vicinal.topologies._files.text_decoding import decode_text
from vicinal.topologies._loading.user_objects import is_local_function
from vicinal.topologies._python_api.agent_argument import list_conditions
from vicinal.topologies._python_api.function_arguments import expects_graph
from vicinal.topologies._sections.overrides import Overrides  # noqa: TC001 - for `get_type_hints`

if TYPE_CHECKING:
    from vicinal.topologies import LoadedScenario

# Containers cannot follow these arguments of ``run``.
_ONLY_FOR_RUN = ("always", "watch", "lockstep", "virtual", "broker", "ca", "cert", "key")
_REQUIREMENTS = "requirements.txt"
_DATA_OF_FUNCTIONS = {
    "mechanism.rules": "rules",
    "mechanism.expected": "expected",
    "environment.values": "private",
    "topology.attributes": "attributes",
    "topology.edges": "attributes",
}
_SHOW_ADDRESS = "docker compose logs page"
_OTHER_PORT = f"{PAGE_PORT_VARIABLE}={DEFAULT_PAGE_PORT + 1}"
_DOWN = "docker compose down --volumes --remove-orphans"
_STOP_AND_START = (
    "During a run, you can stop an agent with `docker compose stop SERVICE`, and bring it back with "
    "`docker compose start SERVICE`, without any edit. `docker compose ps` lists the services. Agents in "
    "rounds wait for it, by default for a minute, and start over unless `recovery.durable` keeps its state."
)


class ComposeKeywords(ProblemKeywords, total=False):
    """The keywords of ``run`` that ``compose`` passes on."""

    overrides: Overrides
    seed: int | None
    hosts: int | None
    warn: Warn


@keeps_given_code
def compose(
    source: api.Source,
    agent: AgentArgument | None = None,
    *,
    out: str | os.PathLike[str],
    page: bool = True,
    trace: bool | int | None = None,
    requirements: Sequence[str] = (),
    public: Sequence[str] = (),
    **arguments: Unpack[ComposeKeywords],
) -> Path:
    """Write a run as a Docker Compose project, which anyone starts with ``docker compose up``.

    Call it in place of ``run``. It starts no agents, so there is no result. It does import your agent's
    modules in up to two further processes, to check that they work without your script.

    The folder gets the code that the agents need as ``agent.py``, copies of your own modules, and the graph
    and **all private inputs** as ``scenario.toml``. A second call replaces these files, unless one has been
    edited. It needs the extra ``compose``.

    A text that is no literal in your source may be a key, if it has eight or more characters or is the value
    of an environment variable. If your code, its rules or its inputs hold one, it goes to
    ``secrets/values.json``, which Git ignores.

    Args:
        source, agent: as for ``run``.
        out: the project's folder.
        page: whether the project serves the live page.
        trace: as for ``run``, but on by default if the scenario allows it.
        requirements: further lines for the images' ``requirements.txt``, such as ``["pandas>=2.2"]``. Each
            replaces the copy or the pin that the package of its name would get.
        public: the variables whose texts may be handed out, such as ``["TOWN", "rules.town", "private"]``.
        **arguments: the keywords of ``run`` that describe the problem, except ``always``; also ``hosts``,
            which is the number of containers for the agents, and ``warn``.

    Returns:
        The folder.

    Raises:
        ScenarioError: if an argument is invalid.
        UserError: if the project would differ from the call, or containers cannot run it.

    Examples:
        >>> import vicinal
        >>> folder = vicinal.compose([(0, 1)], "consensus", private={0: 1, 1: 5}, out="mean", page=False)
        mean: a project of 2 agents, which reveals all their private inputs
        it holds README.md, scenario.toml, Docker's files and a copy of vicinal
        start it with: cd mean && docker compose up
        end it with: docker compose down --volumes --remove-orphans
    """
    given: dict[str, Any] = {**arguments, **list_conditions(arguments)}
    for name in _ONLY_FOR_RUN:
        if given.get(name):
            raise UserError(f"{name}: given to compose(){explain_keyword('compose', name)}")
    if not isinstance(out, str | os.PathLike):
        raise UserError(f"out: got {out!r:.100}; expected the project's folder")
    if page not in (True, False):
        raise UserError(f"page: got {page!r:.100}; expected True or False")
    if not (isinstance(requirements, list | tuple) and all(isinstance(line, str) for line in requirements)):
        raise UserError('requirements: expected a list of lines for pip, such as ["pandas>=2.2"]')
    if not (isinstance(public, list | tuple) and all(isinstance(name, str) for name in public)):
        raise UserError('public: expected a list of the names of variables, such as ["TOWN"]')
    loaded, options = api.load_call("compose", source, {"agent": agent, "trace": trace, **given})
    flags = ["--page"] if page else []
    if options.hosts is not None:
        flags.append(f"--hosts={options.hosts}")
    warn = skip_ignored(loaded, options.warn)
    call = {"source": source, "requirements": requirements, "public": public, **given}
    write_hand_out(loaded, loaded.text, Path(out), flags, warn, call)
    return Path(out)


def write_hand_out(
    loaded: LoadedScenario, stated: str, out: Path, flags: list[str], warn: Warn, arguments: Mapping[str, Any]
) -> None:
    """Write the project, and say what it holds and how to start it.

    Args:
        stated: the scenario's text without defaults, which is preferred if it means the same.
        flags: further options of ``vicinal compose``.
        arguments: those of the call, or the command's ``public``.
    """
    if (out / "meta.json").exists() or (out.exists() and not out.is_dir()):
        raise UserError(f"{out}: is a file or a run's folder; choose another {spell_option('out')}")
    require_known_variables([loaded])
    refuse_faults(loaded, list_process_notices(loaded, in_containers=True))
    code = _collect_code(loaded, _prepare_sections(loaded, stated, out), out, arguments)
    notices = code.notices
    secrets = code.secrets
    secrets.allow(_read_written_scenario(stated, arguments.get("source")))
    sections = hold_back_in_scenario(code.sections, _list_data_places(loaded, code, arguments), secrets)
    notices += describe_secrets(secrets)
    scenario, text = format_scenario(sections, describe_arrows(loaded))
    files = code.files | {scenario: text.encode()}
    with explain_array_errors():
        files |= {name: file.read_bytes() for name, file in loaded.array_files.items()}
    pins = []
    if not any(flag.startswith(("--requirements", "--build", "--images")) for flag in flags):
        flags = [*flags, "--with-dockerfile"]
        if pins := choose_packages(code.imports, arguments.get("requirements", ())).requirements:
            files[_REQUIREMENTS] = "".join(f"{pin}\n" for pin in pins).encode()
            flags.append(f"--requirements={out / _REQUIREMENTS}")
        sentences = [*describe_pins(pins), *describe_replaced_forks(pins)]
        notices += [Notice("interpreted-input", sentence) for sentence in sentences]
    readme = _format_readme(loaded, out, list(files), pins, list(secrets.values), has_page="--page" in flags)
    files[README] = readme.encode()
    try:
        with replace_files(out, files), replace_secret_values(out, secrets.values):
            notices += _generate_project(out / scenario, flags)
    except OSError as error:
        raise UserError(f"{error.filename or out}: {error.strerror}") from None
    for notice in notices:
        warn(notice)
    sys.stdout.write(_format_summary(loaded, out, list(files), has_page="--page" in flags))


def _read_written_scenario(stated: str, source: object) -> dict[str, Any]:
    """Return the sections of a scenario that the user has written in TOML, whose texts are literals too."""
    if isinstance(source, str | os.PathLike) and Path(source).suffix == ".toml" and os.path.isfile(source):
        stated = decode_text(Path(source).read_bytes())
    try:
        return tomllib.loads(stated)
    except tomllib.TOMLDecodeError:  # vicinal has written it, as JSON
        return {}


def _list_data_places(
    loaded: LoadedScenario, code: ProjectCode, arguments: Mapping[str, Any]
) -> dict[str, str]:
    """Return the keys of the scenario that hold data for the user's code, and what the user calls each.

    A bundled mechanism has no use for a key.
    """
    if loaded._runs_function:
        return _DATA_OF_FUNCTIONS
    if not code.files:
        return {}
    rules = {f"mechanism.{key}": f"rules.{key}" for key in arguments.get("rules") or ()}
    return rules | {"environment.values": "private"}


def _prepare_sections(loaded: LoadedScenario, stated: str, out: Path) -> dict[str, Any]:
    sections = choose_sections(loaded, stated)
    if sections.get("name") == "graph":  # Docker tells projects apart by their names
        sections["name"] = re.sub(r"[^a-z0-9]+", "-", out.resolve().name.lower())[:40].strip("-") or "graph"
    if loaded.spec.record.trace is None and loaded._explain_untraceable() is None:
        sections.setdefault("record", {})["trace"] = True
    return sections


def _collect_code(
    loaded: LoadedScenario, sections: dict[str, Any], out: Path, arguments: Mapping[str, Any]
) -> ProjectCode:
    """Return the code, with the script's ``expected`` function in place of its answer if that is possible."""
    tables = [arguments.get(name) for name in ("private", "utilities")]
    tables = [table for table in tables if not (isinstance(table, str | None) or callable(table))]
    public = arguments.get("public", ())
    if not is_local_function(expected := arguments.get("expected")):
        return collect_code(loaded, sections, out, tables, SecretTexts(public))
    if expects_graph(arguments, arguments["source"]):
        reason = "a scenario's function gets the agents' inputs, not the graph"
    else:
        mechanism = sections["mechanism"] | {"expected": assign_import_path(expected)}
        try:
            return collect_code(loaded, sections | {"mechanism": mechanism}, out, tables, SecretTexts(public))
        except UserError as error:
            reason = str(error)
    text = f"the scenario holds the answer of expected=, which will not follow edits, because {reason}"
    code = collect_code(loaded, sections, out, tables, SecretTexts(public))
    code.notices.append(Notice("interpreted-input", text))
    return code


def _generate_project(scenario: Path, flags: Sequence[str]) -> list[str]:
    """Run the command in a new process, which shows that the files load without the script. Return its
    warnings.
    """
    command = ["compose", os.path.join(".", scenario), f"--out={scenario.parent}", "--self-contained", *flags]
    done = subprocess.run(
        [sys.executable, "-B", "-P", "-m", "vicinal._cli.entry_point", *command, "--quiet"],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        env=inherit_spelling() | {"PYTHONIOENCODING": "utf-8"},
        encoding="utf-8",
        errors="replace",
        check=False,
    )
    lines = done.stderr.splitlines()
    if done.returncode:
        raise UserError(re.sub(r"^(vicinal|error): ", "", "\n".join(lines), flags=re.MULTILINE))
    return [line.removeprefix("warning: ") for line in lines]


def _describe_privacy(loaded: LoadedScenario) -> str:
    text = f"a project of {format_count(len(loaded.agents), 'agent')}"
    if any(private.get("value", private) not in (None, {}) for private in loaded.private.values()):
        text += ", which reveals all their private inputs"
    if any(map(list_utility_functions, loaded.private.values())):
        text += "; every container has the utility functions of all"
    return text


def _format_summary(loaded: LoadedScenario, out: Path, files: Sequence[str], *, has_page: bool) -> str:
    # Arrays have no names of their own, so their folder stands for them.
    names = sorted({name.partition("/")[0] + "/" if name in loaded.array_files else name for name in files})
    lines = [
        f"{out}: {_describe_privacy(loaded)}",
        f"it holds {', '.join(names)}, Docker's files and {describe_copies(out)}",
        f"start it with: cd {shlex.quote(out.as_posix())} && docker compose up",
    ]
    if has_page:
        lines.append(f"then open the address that it prints, or find that with: {_SHOW_ADDRESS}")
    lines.append(f"end it with: {_DOWN}")
    if has_page:
        lines.append(f"if another project still has the port: {_OTHER_PORT} docker compose up")
    return "".join(f"{line}\n" for line in lines)


def _format_readme(
    loaded: LoadedScenario,
    out: Path,
    files: Sequence[str],
    pins: Sequence[str],
    secrets: Sequence[str],
    *,
    has_page: bool,
) -> str:
    needs = "only Docker"
    if secrets:
        names = format_name_list([f"`{name}`" for name in secrets])
        needs = f"Docker, and from its author the file `{SECRET_VALUES_FILE}` with the text of {names}"
    edited = ", ".join(f"`{name}`" for name in files if name.endswith(".py") or name.startswith("scenario."))
    paragraphs = [
        f"# {out.resolve().name}",
        f"This is {_describe_privacy(loaded)}. It needs {needs}:",
        f"    docker compose up\n    {_DOWN}",
        "The first start builds the images, which takes a few minutes. Each run is stored in `runs/`.",
        *describe_git_need(pins),
        f"Each `up` is a new run with your latest edits of {edited}.",
        "To add agents or `[faults]`, or to change `recovery.restart`, you need vicinal itself.",
        _STOP_AND_START,
        "`up` returns 0 even if the run fails. `sh play.sh` returns the run's exit code.",
    ]
    if has_page:
        page = (
            f"`up` prints the address of a page, and so does `{_SHOW_ADDRESS}`. Until `docker compose down`, "
            'it shows the newest run. If `up` says "port is already allocated", another project has the '
            "port. Run `docker compose down` in its folder, or choose another port with the line "
            f"`{_OTHER_PORT}` in the file `.env` here."
        )
        paragraphs.insert(4, page)
    if arrows := describe_arrows(loaded):
        paragraphs.append(arrows)
    return "\n\n".join(paragraphs) + "\n"
