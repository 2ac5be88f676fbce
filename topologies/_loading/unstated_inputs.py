"""Refuse a user's scenario that leaves the agents' inputs to chance or to a guess without saying so."""

from typing import TYPE_CHECKING

from vicinal.interface.errors import Invalid, invalid
from vicinal.node._user_code.source_files import is_bundled
from vicinal.topologies._sections.derived_settings import is_stored_run
from vicinal.topologies.catalog import SCENARIO_FOLDER

if TYPE_CHECKING:
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

# A scenario that has any of these keys states how the agents' inputs are read or drawn.
_SOURCE_KEYS = frozenset(
    {"uniform", "draw", "seed", "file", "counts", "opening", "prior", "priors", "weather"}
    | {"consumers", "families"}
)


def require_stated_inputs(loaded: LoadedScenario) -> None:
    """Raise ``Invalid`` unless the scenario gives the agents' inputs, or a distribution or seed for them.

    A user's own environment decides for itself what it draws. A bundled scenario is an experiment on random
    inputs, and remains one if an override replaces its environment or its distributions.
    """
    environment = loaded.environment
    if environment.agent_table is None or not is_bundled(environment):
        return
    if is_stored_run(loaded.spec.model_fields_set):
        return
    environment._require_clear_inputs(loaded)
    if _states_source(loaded, environment.agent_table):
        return
    if loaded.path.parent.resolve() != SCENARIO_FOLDER.resolve() and _depends_on_seed(loaded):
        expected = (
            "the agents' inputs here, in utilities.file or as utilities=. To draw them at random, state a "
            "distribution such as { uniform = [1, 2] }, a prior, or a seed in their section"
        )
        raise invalid(environment.agent_table, "missing", expected)


def _states_source(loaded: LoadedScenario, agent_table: str) -> bool:
    stated = loaded.spec.model_dump(include={"environment", "utilities"}, exclude_unset=True, warnings=False)
    *sections, key = agent_table.split(".")
    if len(sections) > 1:  # the section's other tables may have keys such as `file`, but hold no inputs
        stated = stated.get(sections[0], {}).get(sections[1], {})
    return _has_key(stated, _SOURCE_KEYS | {key})


def _has_key(value: object, keys: frozenset[str]) -> bool:
    return isinstance(value, dict) and any(k in keys or _has_key(v, keys) for k, v in value.items())


def _depends_on_seed(loaded: LoadedScenario) -> bool:
    """Build the inputs with two other seeds, because one may give the same inputs by chance."""
    others = (loaded.spec.model_copy(update={"seed": loaded.spec.seed + k}) for k in (1, 2))
    built = (loaded._build_inputs(spec) for spec in others)
    try:
        return any(repr(inputs) != repr(loaded.private) for inputs in built)
    except Invalid:  # they are valid only with some seeds
        return True
