"""Drop the scenario's distributions of utilities when an override selects an environment that takes none."""

from collections.abc import Collection
from typing import Any

from vicinal.interface import plugins
from vicinal.topologies._sections.key_paths import is_overridden, look_up
from vicinal.topologies._sections.replaced_parameters import list_distributions
from vicinal.topologies.model import fill_default_plugins


def drop_replaced_utilities(data: dict[str, Any], overridden: Collection[str]) -> None:
    """Edit ``data`` in place. Distributions that were ``overridden`` themselves stay."""
    section = data.get("utilities")
    if not (isinstance(section, dict) and is_overridden("environment.kind", overridden)):
        return
    try:
        environment = plugins.environment(str(look_up(fill_default_plugins(data), ("environment", "kind"))))
    except KeyError:  # validation reports the unknown kind
        return
    for key in () if environment.takes_utilities else list_distributions(section):
        if not is_overridden(f"utilities.{key}", overridden):
            del section[key]
