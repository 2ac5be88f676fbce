"""The state of PyTorch that agents share in one process. `make test-large-libraries` runs these tests."""

import pytest

import vicinal
from tests.interface import recording

torch = pytest.importorskip("torch")


def run(tmp_path, protocol, **options):
    return vicinal.run([("a", "b")], protocol, out=tmp_path / "run", **options)


@pytest.mark.parametrize("own", [False, True])
def test_unseeded_draws_get_no_notice(tmp_path, own):
    result = run(tmp_path, recording.draw_with_torch, rules={"own": own}, lockstep=True)
    assert (result.passed, result.notices) == (True, [])


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
@pytest.mark.parametrize("callers_mode", [False, True])
def test_each_agent_and_the_caller_keep_their_gradient_mode(tmp_path, mode, callers_mode):
    with torch.set_grad_enabled(callers_mode):
        result = run(tmp_path, recording.yield_without_gradients, **{mode: True})
        assert torch.is_grad_enabled() == callers_mode
    assert result.values == {"a": [True, False, True], "b": [True, False, True]}


def test_dropout_with_a_forked_generator_and_a_recorded_loss_gives_no_notice_or_warning(tmp_path):
    result = run(tmp_path, recording.train_with_dropout, private={"a": 0, "b": 1}, lockstep=True)
    assert result.notices == []
    assert result.values["a"][1:] == result.values["b"][:-1]
