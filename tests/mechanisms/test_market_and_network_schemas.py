"""The declared types of rules, private inputs and results match the data of real scenarios."""

from dataclasses import fields

import pytest

from vicinal.mechanisms.game._schema import GoodsRules
from vicinal.mechanisms.network._protocol import schema as network
from vicinal.mechanisms.network._protocol.agent.protocol import NetworkAgentResult
from vicinal.mechanisms.proportional._protocol import schema as market
from vicinal.mechanisms.proportional._protocol.agent import MarketResult
from vicinal.mechanisms.proportional._protocol.network_agent import NetworkMarketResult
from vicinal.mechanisms.trading._protocol import schema as trading
from vicinal.mechanisms.trading._protocol.agent import TradingPostResult
from vicinal.topologies import load_scenario


@pytest.mark.parametrize(
    ("scenario", "rules", "private"),
    [
        ("network-corn-5", network.NetworkRules, network.NetworkInput),
        ("network-multicast-9", network.NetworkRules, network.NetworkInput),
        ("network-microgrid-7", network.NetworkRules, network.NetworkInput),
        ("two-sided-log-15", market.MarketRules, market.MarketInput),
        ("two-sided-gossip-12", market.MarketRules, market.MarketInput),
        ("two-sided-network-15", market.MarketRules, market.MarketInput),
        ("trading-links-10", trading.TradingRules, trading.BandwidthInput),
        ("summary-tree-31", GoodsRules, None),
    ],
)
def test_every_key_of_a_scenario_is_declared(scenario, rules, private):
    game = load_scenario(scenario).game()
    assert game.rules.keys() <= rules.__annotations__.keys()
    if private is not None:
        assert {key for own in game.private.values() for key in own} <= private.__annotations__.keys()


@pytest.mark.parametrize(
    ("recorded", "results"),
    [
        (network.RecordedNetworkResult, [NetworkAgentResult]),
        (market.RecordedMarketResult, [MarketResult, NetworkMarketResult]),
        (trading.RecordedTradingResult, [TradingPostResult]),
    ],
)
def test_a_recorded_result_declares_the_fields_of_its_result_classes(recorded, results):
    assert recorded.__annotations__.keys() == {field.name for result in results for field in fields(result)}
