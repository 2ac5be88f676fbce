"""A network file that has the settings of a single run is refused with the true reason."""

import pytest

from vicinal._standing.files.network import load_network
from vicinal.topologies import ScenarioError

NETWORK = 'decisions.interval = 5\ntopology.edges = [["a", "b"]]\n'


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ('mechanism.name = "consensus"\nrecovery.on_down = "continue"', "a decision needs all members"),
        ('mechanism.agent = "vicinal.averages:ratio"', "mechanism.agent: .* a protocol function declares no"),
    ],
)
def test_the_refusal_names_the_cause(settings, reason, tmp_path):
    (tmp_path / "network.toml").write_text(NETWORK + settings)
    with pytest.raises(ScenarioError, match=reason):
        load_network(tmp_path / "network.toml")
