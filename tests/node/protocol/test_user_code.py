"""Test how the user's code is found, told from installed code, and installed from a copy."""

import base64
import os
import pickle
import sys
from types import SimpleNamespace

import cloudpickle
import pytest

from vicinal.node._user_code import script_copy, source_files
from vicinal.node._user_code.imports import extend_import_path, import_object
from vicinal.node._user_code.script_copy import PYTHON_VERSION, ScriptCopy
from vicinal.node._user_code.script_objects import (
    copied_cell_labels,
    copied_namespaces,
    find_script_path,
    script_objects,
)
from vicinal.node.protocol import Say


@pytest.mark.parametrize(
    ("folders", "expected"), [("xy", "abcxy"), ("xb", "axbc"), ("cxa", "cxab"), ("ac", "abc"), ("aa", "abc")]
)
def test_folders_join_the_import_path_as_late_as_their_order_allows(monkeypatch, folders, expected):
    path = list("abc")
    with monkeypatch.context() as patch:
        patch.setattr(sys, "path", path)
        extend_import_path(folders)
    assert path == list(expected)


def test_each_reason_why_a_name_cannot_be_imported_has_its_own_advice(monkeypatch):
    command = SimpleNamespace(main=SimpleNamespace(__module__="vicinal.command"))
    monkeypatch.setitem(sys.modules, "__main__", command)
    causes = {
        "json:": "module:name",
        ":loads": "module:name",
        "json:absent": r"__init__\.py",
        "json.absent:f": "on the path$",
        "__main__:absent": "not in this program",
        "__main__:main": "not in this program",
    }
    for name, cause in causes.items():
        with pytest.raises(ValueError, match=cause):
            import_object(name)


def test_typed_code_is_the_users_and_generated_or_installed_code_is_not():
    assert all(map(source_files.is_user_file, [__file__, "<stdin>", "<ipython-input-3>"]))
    installed = ["<string>", "fast.pyx", os.__file__, pytest.__file__, source_files.__file__]
    assert not any(map(source_files.is_user_file, installed))


def test_an_error_is_located_in_the_innermost_file_of_the_user():
    with pytest.raises(ValueError, match="absent") as failure:
        import_object("json:absent")
    assert f"{__file__}, line {failure.tb.tb_lineno}" in source_files.format_user_error_location(
        failure.value
    )


def test_a_definition_is_bundled_by_its_module_or_import_path():
    assert source_files.is_bundled(Say)
    assert source_files.is_bundled("vicinal.mechanisms.vcg:x", within="mechanisms")
    assert not source_files.is_bundled(Say, within="mechanisms")
    assert not any(map(source_files.is_bundled, ["vicinal_extras:x", None]))


def copy_of(objects, namespaces=(), labels=()):
    data = cloudpickle.dumps((objects, dict(namespaces)))
    return ScriptCopy(PYTHON_VERSION, base64.b64encode(data).decode(), [], dict(labels))


def test_an_installed_copy_can_be_imported_and_brings_the_labels_of_its_cells(monkeypatch):
    class Model:
        size = 3

    monkeypatch.setattr(script_copy, "_installed", {})
    monkeypatch.setitem(script_objects, "__main__:model", Model)
    monkeypatch.setitem(copied_cell_labels, "123.py", "")
    copy_of({"__main__:model": Model()}, labels={"123.py": "cell In[3]"}).install()
    model = import_object("__main__:model")
    assert isinstance(model, Model)
    assert (find_script_path(model), find_script_path(Model)) == ("__main__:model", None)
    assert source_files.find_cell_label("123.py") == "cell In[3]"


def test_nothing_of_a_temporary_copy_outlasts_its_block(monkeypatch):
    class Model:
        size = "copied"
        name = "kept"

    original = Model()
    monkeypatch.setitem(script_objects, "__main__:model", original)
    copy = copy_of({"__main__:model": original, "__main__:TemporaryModel": Model}, {"script": {}})
    Model.size = "current"
    namespaces = len(copied_namespaces)
    with copy.install_temporarily():
        assert import_object("__main__:model") is not original
        assert Model.size == "copied"
        Model.added = 1
        del Model.name
    assert (Model.size, Model.name, hasattr(Model, "added")) == ("current", "kept", False)
    assert import_object("__main__:model") is original
    assert (find_script_path(Model), len(copied_namespaces)) == (None, namespaces)


def test_a_copy_may_not_refer_to_the_main_module_of_the_process_that_loads_it(monkeypatch):
    model = type("Model", (), {"__module__": "__main__"})
    monkeypatch.setattr(sys.modules["__main__"], "Model", model, raising=False)
    data = base64.b64encode(pickle.dumps((model, {}))).decode()
    with pytest.raises(ValueError, match="Model"):
        ScriptCopy(PYTHON_VERSION, data, [], {}).load()
