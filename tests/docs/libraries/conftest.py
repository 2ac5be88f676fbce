from pathlib import Path

import pytest

from tests.runner.user_module import user_module as user_module


@pytest.fixture
def worlds(user_module):
    """worlds.py as a user's module, which the agents' processes can import."""
    return user_module(Path(__file__).with_name("worlds.py").read_text("utf-8"))
