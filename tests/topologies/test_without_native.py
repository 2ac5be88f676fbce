"""Test that what ``native`` added leaves programs without it as they were in 0.10.0."""

import json
import pickle

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal.mechanisms import AgentConfig, Say
from vicinal.node.protocol._error_advice import advise_on_error
from vicinal.topologies import load_scenario

MECHANISM = {"name": "protocol", "function": f"{__name__}:introduce"}
PAIR = {"topology": {"edges": [[1, 2]]}, "mechanism": MECHANISM}


def introduce(config):
    yield Say(1)
    return config.agent


def first_is_first(snapshot):
    return snapshot.results[1] == "1"


def test_yaml_writes_values_that_accept_nodes_as_a_plain_table():
    yaml = pytest.importorskip("yaml")
    values = vicinal.run(PAIR, lockstep=True).values
    assert values[1] == "1"
    assert yaml.safe_dump(values) == yaml.dump(values) == "'1': '1'\n'2': '2'\n"


def test_a_condition_finds_an_id_before_a_label():
    topology = {"edges": [[1, 2]], "labels": {"1": "2", "2": "1"}}
    mechanism = {**MECHANISM, "eventually": [f"{__name__}:first_is_first"]}
    result = vicinal.run({"topology": topology, "mechanism": mechanism}, lockstep=True)
    assert [condition["flaw"] for condition in result.conditions] == [None]


def test_the_graph_of_a_file_can_be_saved_as_json(tmp_path):
    (tmp_path / "pair.edges").write_text("1 2\n")
    path = tmp_path / "pair.json"
    path.write_text(json.dumps({"topology": {"file": "pair.edges"}, "mechanism": MECHANISM}))
    assert json.loads(json.dumps(load_scenario(path).graph.graph))["labels"] == {}


def test_a_graph_may_have_any_attribute():
    graph = nx.Graph([(1, 2)], stated="2020")
    assert vicinal.run(graph, agent=introduce, lockstep=True).values == {"1": "1", "2": "2"}


def test_a_game_that_was_pickled_without_nodes_has_parts():
    game = load_scenario("star-9").game()
    restored = object.__new__(type(game))
    restored.__setstate__(game.__getstate__()[:-1])
    assert restored.parts("r") == pickle.loads(pickle.dumps(game)).parts("r") == game.parts("r")


def test_advice_accepts_a_configuration_with_a_number_for_its_id():
    config = AgentConfig(0, "r", (1,), (1,), {}, {})
    with pytest.raises(RuntimeError) as caught:
        raise RuntimeError(config.agent)
    assert advise_on_error(caught.value) == ""


@pytest.mark.extended("runs sweeps")
@pytest.mark.parametrize("silence", [{"native": False}, {"overrides": "mechanism.native=false"}])
def test_the_sweep_of_a_file_resumes_when_its_notices_are_silenced(silence, tmp_path, caplog, capsys):
    path = tmp_path / "pair.json"
    path.write_text(json.dumps(PAIR))
    vicinal.sweep(path, lockstep=True, out=tmp_path / "out")
    assert "as the string" in caplog.text
    caplog.clear()
    vicinal.sweep(path, lockstep=True, out=tmp_path / "out", **silence)
    assert "as the string" not in caplog.text
    assert "1 of 1 runs are already done" in capsys.readouterr().err


@pytest.mark.extended("runs sweeps")
def test_a_native_sweep_does_not_resume_without_native(tmp_path):
    path = tmp_path / "pair.json"
    path.write_text(json.dumps(PAIR | {"mechanism": MECHANISM | {"native": True}}))
    vicinal.sweep(path, lockstep=True, out=tmp_path / "out")
    with pytest.raises(vicinal.UserError, match="differs in its overrides"):
        vicinal.sweep(
            path,
            lockstep=True,
            out=tmp_path / "out",
        )


@pytest.mark.extended("runs sweeps")
def test_the_sweep_of_a_matrix_has_no_notice_on_arrows(tmp_path, caplog):
    vicinal.sweep(np.roll(np.eye(3), 1, axis=1), agent=introduce, lockstep=True, out=tmp_path)
    assert "as the string" in caplog.text
    assert "against the arrow" not in caplog.text
