import gc

import pytest

pytest.importorskip("time_machine", reason="needs the extra `programs`")


@pytest.fixture(autouse=True)
def work_in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture(autouse=True)
def freeze_older_objects():
    """Keep an audited run from searching all of pytest's objects for locks. Some simulations thaw them."""
    gc.freeze()
