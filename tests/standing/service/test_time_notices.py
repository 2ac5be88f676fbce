"""Test that a running agent warns of gaps in the network's time series."""

from datetime import UTC, datetime

from vicinal._standing.files.network import load_network
from vicinal._standing.service.agent_service import log_time_notices

NETWORK = """
name = "yard"
topology = { nodes = ["a", "b"], edges = [["a", "b"]] }
fallback = { a = 11, b = 11 }
decisions = { interval = 3600, guard = 10 }
environment = { kind = "convex", periods = 4, limits.grid.upper = 22, tariff = "prices.csv" }
"""


def test_a_gap_and_the_end_of_the_tariff_are_logged(tmp_path, caplog):
    rows = [f"2027-01-05T0{hour}:00Z,{price}" for hour, price in enumerate(["0.3", "", "0.2", "0.1"])]
    (tmp_path / "prices.csv").write_text("\n".join(["time,price", *rows]))
    (tmp_path / "network.toml").write_text(NETWORK)
    now = datetime(2027, 1, 5, tzinfo=UTC).timestamp()
    log_time_notices(load_network(tmp_path / "network.toml"), "a", now)
    gap, end = caplog.messages
    assert "prices.csv" in gap
    assert "01:00" in gap
    assert "the tariff ends on 2027-01-05 04:00" in end
