"""The consensus scenarios that masked sums cover."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal.interface._declarations.masking import (
    MaskingSupport,
    masking_conflict,
    require_maskable_length,
    require_maskable_magnitude,
)
from vicinal.interface.errors import format_got
from vicinal.mechanisms.consensus._protocol.schema import typed_inputs

if TYPE_CHECKING:
    from vicinal.interface.game import PrivateInput
    from vicinal.topologies.model import Scenario


class ConsensusMasking(MaskingSupport):
    """Masked sums cover the sum on a spanning tree."""

    def check_settings(self, scenario: Scenario) -> None:
        if (primitive := scenario.mechanism.primitive) != "tree":
            reason = "only its sum can be masked; divide it by the number of agents for an average"
            is_stated = "primitive" in scenario.mechanism.model_fields_set
            got = format_got(primitive) if is_stated else "missing"
            raise masking_conflict("mechanism.primitive", got, '"tree"', reason)

    def check_inputs(self, scenario: Scenario, private: Mapping[str, PrivateInput]) -> None:
        for agent, private_input in typed_inputs(private).items():
            key, values = f"environment.values.{agent}", private_input["value"]
            require_maskable_length(key, f"got {len(values):,} numbers", len(values))
            for extreme in (min, max):
                require_maskable_magnitude(key, "got", extreme(filter(None, values), key=abs, default=0.0))
