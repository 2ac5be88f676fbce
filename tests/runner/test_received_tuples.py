"""An agent's error says that a namedtuple has arrived as a tuple."""

from collections import namedtuple

import numpy as np
import pytest

import vicinal

Offer = namedtuple("Offer", "price")


def read_field(config):
    heard = yield vicinal.Say(to={1 - config.agent: {"offer": Offer(3)}})
    return heard.direct[1 - config.agent]["offer"].price


def index_twice(config):
    heard = yield vicinal.Say(0)
    return [np.arange(4.0)[k, k] for k in heard.broadcasts.values()]


@pytest.mark.parametrize(("protocol", "is_cause"), [(read_field, True), (index_twice, False)])
def test_the_error_names_the_changed_type_only_if_a_tuple_has_arrived(protocol, is_cause):
    with pytest.raises(vicinal.RunFailed) as caught:
        vicinal.run([(0, 1)], protocol, virtual=True)
    assert ("arrives as a tuple" in str(caught.value)) == is_cause
