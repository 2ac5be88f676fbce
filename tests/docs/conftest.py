import contextlib

import pytest

from tests.docs.reader import Reader


@pytest.fixture(scope="session")
def reader():
    with contextlib.closing(Reader()) as shared:
        yield shared
