import pytest

from tests.standing.member.street import Street


@pytest.fixture
def street():
    with Street() as network:
        yield network
