"""Test the table of mechanisms and options in docs/mechanisms/which.md against the product."""

import re
import tomllib

import pytest

from tests.docs.blocks import DOCS
from vicinal._standing.files.network import parse_network
from vicinal._studies.deviate.input_trials import InputTrials
from vicinal.errors import UserError
from vicinal.interface import plugins
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._authoring.template import build_template

SECTION = (DOCS / "mechanisms/which.md").read_text("utf-8").partition("## Mechanisms and options")[2]
ROWS = [line.split(" | ") for line in SECTION.partition("\n## ")[0].splitlines() if line.startswith("| `")]
CLAIMS = {
    name: [cell.startswith("yes") for cell in cells]
    for names, *cells in ROWS
    for name in re.findall(r"`(.+?)`", names)
}
# The conditions that the table's cells state.
CONDITIONS = {
    ("private-goods", "synchrony.mode=free"): ["environment.floor=none"],
    ("summary", "synchrony.mode=free"): ["environment.floor=none"],
    ("clearing", "mechanism.payments=vcg"): ["environment.price_cap=10.0"],
    ("consensus", "privacy.sums=masked"): ["mechanism.primitive=tree"],
}
# A network file is public, so it has none of these keys. Some environments then need public ones instead.
PRIVATE = {"scores", "common", "values", "agents", "counts", "valuations", "costs", "consumers", "suppliers"}
LINKS = {"kind": "bandwidth", "links": {"l": 1.0}, "needs": {"a": ["l"], "b": ["l"]}}
MARKET = {"players": {"a": {}, "b": {}, "c": {}}}


def accepts(action, *arguments):
    try:
        return bool(action(*arguments))
    except ScenarioError, UserError:
        return False


def load_as_network(path):
    data = tomllib.loads(path.read_text("utf-8"))
    name, given = data["mechanism"]["name"], data["environment"]
    public = {key: value for key, value in given.items() if key not in PRIVATE or name == "dynamic-game"}
    if "draw" in given:
        public = LINKS
    elif name == "proportional":
        public |= MARKET
    elif name == "proportional-gossip":
        del public["players"]
    elif name == "proportional-network":
        places = {"source", "sink", "edge"}
        public["players"] = {i: {k: own[k] for k in places & {*own}} for i, own in given["players"].items()}
    tables = {"topology": data["topology"], "environment": public, "mechanism": data["mechanism"]}
    return parse_network(path, {**tables, "decisions": {"interval": 60}})


def has_false_inputs(path):
    loaded = load_scenario(path)
    return any(map(InputTrials(loaded).can_lie, loaded.agents))


def test_the_table_names_every_bundled_mechanism():
    assert sorted(CLAIMS) == sorted(plugins.mechanism_names())


@pytest.mark.extended(but=["trading-post"])
@pytest.mark.parametrize("name", CLAIMS)
def test_a_mechanism_accepts_exactly_the_options_in_its_row(name, tmp_path):
    path = tmp_path / "scenario.toml"
    path.write_text(build_template(name), "utf-8")
    settings = ("synchrony.mode=free", "mechanism.payments=vcg", "privacy.sums=masked")
    found = [accepts(load_scenario, path, [one, *CONDITIONS.get((name, one), [])]) for one in settings]
    assert [*found, bool(load_as_network(path)), accepts(has_false_inputs, path)] == CLAIMS[name]


@pytest.mark.parametrize(
    "settings",
    [
        ["synchrony.mode=free", "mechanism.payments=vcg"],
        ["synchrony.mode=free", "privacy.sums=masked"],
        ["mechanism.payments=vcg", "privacy.sums=masked"],
    ],
)
def test_options_that_do_not_combine_are_refused(settings):
    with pytest.raises(ScenarioError):
        load_scenario("summary-tree-31", settings)
