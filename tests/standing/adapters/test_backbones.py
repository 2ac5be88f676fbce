"""Test that the members of a standing network on a backbone have one digest just if they share its routes."""

from tests.standing.adapters.support import make_network

SQUARE = [["s", "z", 9], ["z", "t", 9], ["s", "m", 3], ["m", "t", 3]]


def configure(backbone, ends, fallback=None):
    flows = {name: {"from": a, "to": b} for name, (a, b) in zip("abc", ends, strict=True)}
    environment = {"kind": "network", "backbone": backbone, "flows": flows}
    return make_network(environment, "unicast", fallback, "abc").config


def test_a_backbone_without_ties_has_the_digest_of_version_0_21():
    config = configure({"edges": [[1, 2, 9], [2, 3, 9]]}, [(1, 3), (1, 2), (2, 3)])
    assert config.digest() == "69608166f7d5"


def test_the_order_of_a_file_is_in_the_digest_if_it_breaks_a_tie(tmp_path):
    def digest(edges, ends):
        file = tmp_path / "backbone.csv"
        file.write_text("from,to,capacity\n" + "".join(f"{a},{b},{c}\n" for a, b, c in edges))
        return configure({"file": str(file)}, [ends] * 3).digest()

    assert digest(SQUARE, "st") != digest(SQUARE[::-1], "st")
    assert digest(SQUARE, "sz") == digest(SQUARE[::-1], "sz")


def test_sorted_nodes_keep_the_pooled_links_and_the_digest_of_version_0_21():
    config = configure({"edges": SQUARE, "nodes": sorted("szmt")}, ["st"] * 3, dict.fromkeys("abc", 1.0))
    assert (config.resources, config.digest()) == (("m--s", "m--t"), "8fe09627c7d8")
