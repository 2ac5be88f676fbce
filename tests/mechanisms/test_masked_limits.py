"""Test the notices about limits that cover too few agents for masked sums to hide them."""

import pytest

from vicinal._cli.entry_point import main
from vicinal.node._privacy.keys import SecretKey
from vicinal.topologies import load_scenario

STREET = """
topology.edges = [["ann", "ben"], ["ben", "cem"], ["cem", "dan"], ["dan", "eve"], ["eve", "fay"]]
privacy = {{ sums = "{sums}"{more} }}
mechanism = {{ name = "clearing", prices = "admm" }}
[environment]
kind = "convex"
periods = 2
limits.cable = {{ upper = 12.0 }}
limits.fuse = {{ upper = 9.0, {members} }}
"""
NAMES = ["ann", "ben", "cem", "dan", "eve", "fay"]


@pytest.mark.parametrize(
    ("members", "notice"),
    [
        ('agents = ["dan"]', "fuse covers only dan, so every agent can learn the load of dan"),
        ("coefficients = { ann = 1, ben = 0, dan = 2 }", "fuse covers only ann and dan, so each of them"),
        (f"agents = {NAMES[1:]}", "cable covers only ann besides the members of fuse"),
        (f"agents = {NAMES[3:]}", None),
    ],
)
def test_a_run_names_the_limit_and_who_is_exposed(members, notice, tmp_path):
    loads = "".join(f'agents.{name} = {{ device = "load", power = 1.0 }}\n' for name in NAMES)
    for sums in ("masked", "plain"):
        (tmp_path / "street.toml").write_text(STREET.format(sums=sums, more="", members=members) + loads)
        notes = load_scenario(tmp_path / "street.toml").notes
        assert [notice in note for note in notes] == ([True] if notice and sums == "masked" else [])


def test_network_init_names_the_limit(tmp_path, capsys):
    text = STREET.format(sums="masked", more=", min_participants = 6", members='agents = ["dan"]')
    text += '[decisions]\ninterval = 60\n[broker]\nurl = "mqtt://127.0.0.1:1883"\n[keys]\n'
    text += "".join(f'{name} = "{SecretKey.generate().public}"\n' for name in NAMES)
    (tmp_path / "street.toml").write_text(text)
    assert main(["network", "init", str(tmp_path / "street.toml"), "--out", str(tmp_path / "net")]) == 0
    assert "note: masked sums: the limit fuse covers only dan" in capsys.readouterr().out
