"""Test that a host notices if its code is not the code with which the run began."""

import hashlib
import importlib
import sys
from contextlib import closing

import pytest

from tests.node.process.memory_broker import configs_of
from vicinal._base.build import build_id, describe_build_mismatch
from vicinal.node._driver.store import StoredState
from vicinal.node._process.stores import open_store
from vicinal.node._process.user_code import prepare_user_code
from vicinal.node._user_code.shared_state.comparison import digest_variables
from vicinal.node._user_code.source_files import ModuleChanged

SOURCE = b"RATE = 1\ndef protocol(config):\n    yield RATE\n"


@pytest.fixture
def file(tmp_path, monkeypatch):
    """Return the file of the module ``hosted_module``, which is not yet on the import path."""
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    (tmp_path / "code").mkdir()
    file = tmp_path / "code/hosted_module.py"
    file.write_bytes(SOURCE)
    yield file
    sys.modules.pop("hosted_module", None)


def test_a_module_is_imported_only_as_it_was_when_the_run_began(file):
    digests = {"hosted_module": (str(file), hashlib.sha256(SOURCE).hexdigest())}
    digests["vanished_module"] = (str(file.with_stem("vanished_module")), "")
    prepare_user_code({"import_path": [str(file.parent)], "module_digests": digests}, pytest.fail)
    file.write_bytes(b"RATE = 2\n")
    with pytest.raises(ModuleChanged, match="hosted_module"):
        importlib.import_module("hosted_module")
    file.write_bytes(SOURCE)
    assert importlib.import_module("hosted_module").RATE == 1
    for name in ("vanished_module", "unknown_module"):
        with pytest.raises(ModuleNotFoundError):
            importlib.import_module(name)


@pytest.mark.parametrize(("rate", "notices"), [(1, 0), (2, 1)])
def test_a_variable_that_differs_from_the_runners_is_reported(file, rate, notices):
    sys.path.append(str(file.parent))
    variables = digest_variables(["hosted_module:protocol"])
    sys.modules["hosted_module"].RATE = rate
    messages = []
    prepare_user_code({"variables": list(variables)}, messages.append)
    assert ["RATE" in message["text"] for message in messages] == [True] * notices


def test_a_script_from_another_python_is_refused():
    script = {"python": "Python 2.7", "data": "", "modules": [], "cell_labels": {}}
    with pytest.raises(ValueError, match=r"2\.7"):
        prepare_user_code({"script": script}, pytest.fail)


@pytest.mark.parametrize(("family", "state"), [("custom", None), ("other", StoredState(3))])
def test_a_saved_state_is_void_once_the_code_of_its_utility_is_edited(file, tmp_path, family, state):
    sys.path.append(str(file.parent))
    config = configs_of(private={"family": family, "class": "hosted_module:protocol"})["a"]
    with closing(open_store(config, tmp_path, sync=False)) as store:
        store.reset(StoredState(3))
    file.write_bytes(SOURCE + b"RATE = 2\n")
    assert open_store(config, tmp_path, sync=False).load()[1] == state


def test_a_configuration_of_this_build_or_of_none_is_accepted():
    assert describe_build_mismatch(None) is describe_build_mismatch(build_id()) is None
    assert "abc123" in describe_build_mismatch("abc123")
