import shutil
import sys

import pytest

from tests.runner.arrays import agents


@pytest.fixture(autouse=True)
def _work_beside_the_users_package(tmp_path, monkeypatch):
    """The package has the name of the folder in which runs store their arrays."""
    (tmp_path / "arrays").mkdir()
    shutil.copy(agents.__file__, tmp_path / "arrays" / "__init__.py")
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    yield
    sys.modules.pop("arrays", None)
