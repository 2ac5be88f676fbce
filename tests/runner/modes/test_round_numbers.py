"""Test that an exception's report names the round that the trace gives to the same code."""

import networkx as nx
import pytest

import vicinal

MODES = {
    "lockstep": {"lockstep": True},
    "lockstep with links": {"lockstep": True, "links": {"loss": 0.1}},
    "virtual": {"virtual": True},
}


def raise_at_step(config):
    for step in range(10):
        if (config.agent, step) == (1, config.rules["step"]):
            raise ValueError("no more")
        yield vicinal.Say(step)


@pytest.mark.parametrize("step", [0, 1, 5])
@pytest.mark.parametrize("mode", MODES)
def test_code_belongs_to_the_round_of_its_next_message(mode, step):
    with pytest.raises(vicinal.RunFailed, match=f"^agent 1, round {step}: ValueError"):
        vicinal.run(nx.path_graph(3), raise_at_step, rules={"step": step}, out=False, **MODES[mode])


def test_the_trace_counts_in_the_same_way():
    result = vicinal.run([(0, 1)], raise_at_step, rules={"step": -1}, lockstep=True, trace=True, out=False)
    messages = result.to_frame("pyarrow", of="messages").to_pydict()
    assert list(map(int, messages["body"])) == messages["round"] != []
