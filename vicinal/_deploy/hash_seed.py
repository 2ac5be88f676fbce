"""Let the agents of a deployment hash strings alike, as those that one runner launches do.

Otherwise agents that shard by ``hash(name)``, or take the first member of a set, disagree without an error.
"""

import os
import re
import sys

from vicinal._base.system.portability import is_posix

_VARIABLE = "PYTHONHASHSEED"
# Any number would do. It is fixed, because a deployment's processes are started one by one, and again later.
SHARED_HASH_SEED = {_VARIABLE: "1"}
# Python's options that take no value. Several may share a dash, as in `-sE`.
_SWITCHES = re.compile(r"^-[bBdEiIOPqRsSuvx]+")


def choose_hash_seed() -> dict[str, str]:
    """Return the variable for the agents' processes: this process's seed, or else the shared one."""
    seed = os.environ.get(_VARIABLE, "")
    return SHARED_HASH_SEED if seed in ("", "random") else {_VARIABLE: seed}


def restart_with_hash_seed() -> None:
    """Start this program again if it lacks a hash seed, which Python reads only when it starts.

    Windows cannot replace a process, and gets a warning instead.

    Under ``python -E``, as pipx starts a command, Python ignores all its variables. The new process is
    therefore started without that option, and without the other variables.
    """
    seed = choose_hash_seed()
    environment = dict(os.environ)
    if sys.flags.ignore_environment:
        environment = {name: value for name, value in environment.items() if not name.startswith("PYTHON")}
    elif seed.items() <= environment.items():
        return
    arguments = _list_arguments_that_admit_variables()
    if is_posix() and not (sys.flags.ignore_environment and arguments == sys.orig_argv[1:]):
        os.execve(sys.executable, [sys.executable, *arguments], environment | seed)
    sys.stderr.write(
        "warning: hash() of a string differs between this process and the others; if your agents depend on "
        f"it, set {_VARIABLE}={seed[_VARIABLE]} on each machine, and use `python -m vicinal start`\n"
    )


def _list_arguments_that_admit_variables() -> list[str]:
    """Return Python's arguments without ``-E``, and with the rest of what ``-I`` stands for."""
    count = len(sys.orig_argv) - len(sys.argv) + 1  # the others are the program's own

    def replace_switches(switches: re.Match[str]) -> str:
        return switches[0].replace("E", "").replace("I", "sP")

    options = [_SWITCHES.sub(replace_switches, option) for option in sys.orig_argv[1:count]]
    return [*(option for option in options if option != "-"), *sys.orig_argv[count:]]
