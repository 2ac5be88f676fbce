import contextlib

import pytest

from tests.docs.reader import Reader


@pytest.fixture(scope="module")
def reader():
    """Its process ends with the module, because other tests require that they have no child."""
    with contextlib.closing(Reader()) as shared:
        yield shared
