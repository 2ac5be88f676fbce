"""The problems with private or public goods that masked sums cover."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

import numpy as np

from vicinal._base.spelling import format_count
from vicinal.interface._declarations.masking import (
    MaskingSupport,
    masking_conflict,
    require_maskable_length,
    require_maskable_magnitude,
)
from vicinal.interface.errors import format_for_error, format_got
from vicinal.interface.plugins import load_mechanism
from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.goods._protocol.price_search.bracket import CANDIDATES_PER_BATCH, REPLY_ROWS
from vicinal.mechanisms.goods._protocol.scales import compute_scales_centrally
from vicinal.mechanisms.goods._scenario.solver_settings import list_settings_blocking_search

if TYPE_CHECKING:
    from vicinal.interface.game import PrivateInput
    from vicinal.topologies.model import Scenario


class GoodsMasking(MaskingSupport):
    """Masked sums cover the price search. Best-response play shows each demand to the neighbours."""

    def check_settings(self, scenario: Scenario) -> None:
        if scenario.mechanism.solver == "best-response":
            reason = "best responses show each demand to the neighbours"
            raise masking_conflict("mechanism.solver", 'got "best-response"', '"price-search"', reason)
        for key, value, required in list_settings_blocking_search(scenario):
            got, expected = format_got(value), format_for_error(required)
            raise masking_conflict(key, got, expected, "the price search needs it")
        goods = scenario.environment.goods
        require_maskable_length(
            "environment", f"has {format_count(goods, 'good')}", CANDIDATES_PER_BATCH * REPLY_ROWS * goods
        )

    def check_inputs(self, scenario: Scenario, private: Mapping[str, PrivateInput]) -> None:
        scales = compute_scales_centrally(
            goods_rules(load_mechanism(scenario.mechanism.name).rules(scenario)), private.values()
        )
        for quantity, sizes in (("share", scales.amount), ("marginal value", scales.price)):
            for size in (np.min(sizes), np.max(sizes)):
                require_maskable_magnitude("utilities", f"a typical {quantity} is", float(size))
