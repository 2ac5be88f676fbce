"""Test that what a page reports of a run is whole."""

import asyncio

import networkx as nx
import pytest

import vicinal
from vicinal._show.page.run_follower import RunFollower
from vicinal._show.page.scene import read_scene


async def return_or_wait(node):
    node.broadcast("hello")
    if node.id == (0, 2):
        await asyncio.sleep(9)
    return 3 if node.id == (0, 0) else None


def test_a_returned_none_differs_from_no_return(tmp_path):
    vicinal.run(nx.grid_2d_graph(1, 3), return_or_wait, virtual=True, duration=1, out=tmp_path / "run")
    follower = RunFollower(read_scene(tmp_path / "run"))
    follower.open()
    rows = follower.status_to_json()["verdict"]["table"]["rows"]
    assert [text for _, text in rows] == ["3", "None", ""]


async def follow(node):
    node.state["role"] = "follower"
    node.broadcast("hello")
    await asyncio.sleep(9)


def test_a_report_lists_whole_states_and_counts_the_others():
    with pytest.raises(vicinal.Failure, match=r"20: \{'role': 'follower'\}, .*'follower'\}, and 1\d more\}"):
        vicinal.search(nx.path_graph(36), follow, seeds=range(1), duration=1, eventually=[lambda _: False])
