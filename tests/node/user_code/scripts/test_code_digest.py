"""Test the digest by which a sweep notices changed code and values."""

import numpy as np

from vicinal.node._user_code.scripts.code_digest import digest_value


def test_a_view_larger_than_the_memory_counts_by_its_entries_and_its_shape():
    size = 10**6
    views = [
        np.broadcast_to(1.0, (size, size)),
        np.broadcast_to(2.0, (size, size)),
        np.broadcast_to(1.0, (size, size + 1)),
        np.broadcast_to([[1.0, 2.0]], (2, 2)),
        np.broadcast_to([[1.0], [2.0]], (2, 2)),
        np.array(1.0),
    ]
    digests = [digest_value(view).text for view in views]
    assert len(set(digests)) == len(views)
    assert digest_value(np.broadcast_to(1.0, (size, size))).text == digests[0]
