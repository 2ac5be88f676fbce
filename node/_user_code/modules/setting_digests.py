"""Store short hashes of the variables in the user's modules with a run.

The program may have changed such a variable before the run. ``vicinal check`` imports the modules again, and
uses the hashes to name the values that it cannot reproduce.
"""

from collections.abc import Iterable, Mapping

from vicinal.node._user_code.cached_results import find_cached_function, list_cached_settings
from vicinal.node._user_code.own_variables.current_values import list_module_values
from vicinal.node._user_code.script_objects import SCRIPT_PREFIX
from vicinal.node._user_code.shared_state.digests import digest_value
from vicinal.node._user_code.shared_state.variables import AgentCode

# A setting may be a secret, and run directories get shared. With so few hex digits, many values have the same
# digest, so it cannot confirm a guess. Yet only one change in 65,536 goes unnoticed.
_DIGITS = 4


def digest_settings(paths: Iterable[str]) -> dict[str, str]:
    """Return a short digest of each module variable that the code ``module:name`` mentions, by name.

    Each result of a cached function has its own digest. Its key is the function's name, a space, and the
    digest of the arguments.
    """
    code = AgentCode(path for path in paths if not path.startswith(SCRIPT_PREFIX))

    def digest(value: object) -> str:
        return digest_value(value, code.is_users_class)[:_DIGITS]

    digests: dict[str, str] = {}
    for module, path, value in list_module_values(code):
        name = ".".join(map(str, (module, *path)))
        if cached := find_cached_function(value):
            digests |= {f"{name} {digest(x)}": digest(y) for x, y in list_cached_settings(cached).items()}
        else:
            digests[name] = digest(value)
    return digests


def list_different_settings(stored: Mapping[str, object], current: Mapping[str, str]) -> list[str]:
    """Return the names of the settings that differ between two results of ``digest_settings``."""
    keys = (key for key, digest in current.items() if stored.get(key, digest) != digest)
    return list(dict.fromkeys(key.partition(" ")[0] for key in keys))
