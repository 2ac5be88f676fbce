"""Test that the drawings of a stored run point from the sender, whichever direction its version wrote."""

from pathlib import Path

import pytest

import vicinal
from vicinal._show.page.scene import read_scene

pytest.importorskip("matplotlib")

RELEASED = Path(__file__).parents[1] / "released"
# The one-way links of each run, from the sender. Its resolved.json lists the receiver first.
ONE_WAY_LINKS = {
    "d8d0b335/runs/gossip-directed": {("b", "a"), ("c", "b"), ("d", "c"), ("a", "d")},
    "f49c36e2/runs/text": {("1", "0"), ("2", "1"), ("0", "2")},
    "f49c36e2/runs/arrows": {("1", "10"), ("10", "2"), ("2", "1"), ("2", "7")},  # or the sender, as here
}


@pytest.mark.parametrize(("run", "links"), ONE_WAY_LINKS.items())
def test_the_figure_and_the_page_point_from_the_sender(run, links):
    axes = vicinal.plot(RELEASED / run, "graph").axes[0]
    names = {name for link in links for name in link}
    agent_at = {text.xy: text.get_text() for text in axes.texts if text.get_text() in names}
    arrows = [text for text in axes.texts if not text.get_text()]
    assert {(agent_at[arrow.xyann], agent_at[arrow.xy]) for arrow in arrows} == links
    scene = read_scene(RELEASED / run)
    assert {(scene.agents[sender], scene.agents[receiver]) for receiver, sender in scene.edges} == links
