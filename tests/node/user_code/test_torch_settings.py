"""Test the notices about PyTorch with a stand-in, so that the suite does not need the library."""

import importlib
import sys
from pathlib import Path
from types import ModuleType

import pytest

import vicinal
from vicinal.broker import codec
from vicinal.mechanisms import Say

PAIR = [("a", "b")]


@pytest.fixture(autouse=True)
def _find_this_module(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))  # a dependency also installs `tests`


@pytest.fixture
def torch(monkeypatch):
    module = ModuleType("torch")
    module.dtype, module.threads = "torch.float32", 1
    module.get_default_dtype = lambda: module.dtype
    module.get_num_threads = lambda: module.threads
    module.set_default_dtype = module.set_num_threads = lambda value: None
    monkeypatch.setitem(sys.modules, "torch", module)
    return module


def plain(config):
    yield Say(0)


def with_settings(config):
    sys.modules["torch"].set_default_dtype("torch.float64")
    sys.modules["torch"].set_num_threads(2)
    yield Say(0)


def list_notices(protocol, *, exact=False, **mode):
    options = mode or {"lockstep": True}
    result = vicinal.run(PAIR, protocol, overrides={"synchrony.exact": exact}, **options)
    return [notice for notice in result.notices if "PyTorch" in notice]


@pytest.mark.parametrize(
    "mode",
    [
        "lockstep",
        "virtual",
        pytest.param("hosts", marks=[pytest.mark.processes, pytest.mark.extended("starts real processes")]),
    ],
)
def test_a_default_type_that_processes_lack_gives_a_notice(torch, mode):
    torch.dtype = "torch.float64"
    (notice,) = list_notices(plain, **{mode: 1})
    assert "default type is torch.float64 here, but torch.float32 in other processes" in notice


def test_several_threads_give_a_notice_only_under_exact(torch):
    assert list_notices(plain, exact=True) == []
    torch.threads = 2
    assert list_notices(plain) == []
    (notice,) = list_notices(plain, exact=True)
    assert "PyTorch uses 2 threads here" in notice


def test_settings_inside_the_function_give_no_notice(torch):
    torch.dtype, torch.threads = "torch.float64", 2
    assert list_notices(with_settings, exact=True) == []


def test_a_setting_at_the_top_of_the_agents_module_gives_no_notice(torch, tmp_path, monkeypatch):
    source = "import torch, vicinal.mechanisms as m\ntorch.set_default_dtype(0)\ndef step(c): yield m.Say(0)"
    (tmp_path / "sets_at_import.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    torch.dtype = "torch.float64"
    try:
        assert list_notices(importlib.import_module("sets_at_import").step) == []
    finally:
        del sys.modules["sets_at_import"]


def test_the_check_does_not_import_pytorch(tmp_path, monkeypatch):
    (tmp_path / "torch.py").write_text("raise SystemExit('imported')")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delitem(sys.modules, "torch", raising=False)
    assert list_notices(plain, exact=True) == []


@pytest.mark.parametrize("typed_arrays", [False, True])
def test_a_tensor_in_a_message_comes_with_its_remedy(typed_arrays):
    tensor = type("Tensor", (), {"detach": None})()
    with pytest.raises(TypeError, match=r"cannot encode Tensor: send tensor\.detach\(\)\.numpy\(\)"):
        codec.pack({"weight": tensor}, typed_arrays=typed_arrays)
