import pytest

from tests.node.standing.street import Street


@pytest.fixture
def street():
    with Street() as network:
        yield network
