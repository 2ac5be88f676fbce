"""Read the ``[keys]`` table of a network file, and check what masked sums need of such a file."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from vicinal.interface._declarations.masking import is_masked, masking_conflict
from vicinal.interface.errors import did_you_mean, format_key_path, format_name_list, invalid
from vicinal.node._privacy.requirement import describe_missing_cryptography

if TYPE_CHECKING:
    from vicinal.topologies.model import Scenario

# The value of ``keys`` by which a file says that it wants no encryption.
NO_KEYS = "none"
_EXPECTED_KEY = "the 64 hexadecimal digits that vicinal network key prints for this member"


def read_public_keys(table: object, members: Sequence[str]) -> dict[str, str] | None:
    """Return every member's public key, or None if the file has none.

    Errors never quote a value, which could be a secret.
    """
    if table in (None, NO_KEYS, {}):
        return None
    if missing := describe_missing_cryptography():
        raise invalid("keys", "given", missing)
    from vicinal.node._privacy.keys import InvalidPublicKey, check_public_keys

    if not isinstance(table, dict):
        raise invalid("keys", "is not a table", f'a table: member = "its public key", or "{NO_KEYS}"')
    for name in table:
        if name not in members:
            expected = f"one of {format_name_list(members)}{did_you_mean(name, members)}"
            raise invalid(format_key_path(("keys", name)), "not a member", expected)
    for name in members:
        if name not in table:
            raise invalid(format_key_path(("keys", name)), "missing", _EXPECTED_KEY)
    try:
        return check_public_keys(table)
    except InvalidPublicKey as error:
        raise invalid(format_key_path(("keys", error.owner)), str(error), _EXPECTED_KEY) from None


def check_masked_network(scenario: Scenario, *, has_keys: bool) -> None:
    """Raise ``Invalid`` if a network file asks for masked sums without the settings that they need."""
    if scenario.privacy is None or not is_masked(scenario):
        return
    if not has_keys:
        raise masking_conflict("keys", "missing", "every member's key from vicinal network key")
    if scenario.privacy.min_participants is None:
        reason = (
            "with fewer than all, an absence reveals that member's input; with all, it stops every decision"
        )
        raise masking_conflict("privacy.min_participants", "missing", "3 to the number of members", reason)
