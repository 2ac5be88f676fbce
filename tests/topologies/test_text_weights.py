"""The error of code that computes with a text in place of a weight quotes the cell."""

import pytest

import vicinal


def add_weights(config):
    yield vicinal.Say(0)
    return sum(edge.get("weight", 1) for edge in config.in_edges.values())


async def halve_weights(node):
    return [0.5 * edge["weight"] for edge in node.in_edges.values()]


@pytest.mark.parametrize(("agent", "mode"), [(add_weights, "lockstep"), (halve_weights, "virtual")])
@pytest.mark.parametrize("text", ["a b 1\nb c n/a\n", "a,b,1\nb,c,n/a\n"])
def test_the_error_quotes_the_cell(tmp_path, text, agent, mode):
    (tmp_path / "edges.txt").write_text(text)
    with pytest.raises(vicinal.RunFailed, match="the text 'n/a' as its 'weight'"):
        vicinal.run(tmp_path / "edges.txt", agent, out=False, **{mode: True})
