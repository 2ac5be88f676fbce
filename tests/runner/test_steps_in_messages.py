"""A message names the step that makes a right program run, and text can be an expected answer."""

import sqlite3
from contextlib import closing

import pytest

import vicinal

pytestmark = pytest.mark.shared_state


async def elect(node):
    node.broadcast(node.id)
    return max(node.id, (await node.receive()).body)


@pytest.mark.parametrize("leader", ["ben", "ann"])
def test_text_is_an_expected_answer_of_async_agents(leader):
    assert vicinal.run([("ann", "ben")], elect, expected=leader, virtual=True).passed == (leader == "ben")


def test_the_error_of_a_global_sqlite_connection_names_the_argument_that_cures_it():
    def run_with(**options):
        with closing(sqlite3.connect(":memory:", **options)) as prices:

            def look_up(config):
                yield vicinal.Say(prices.execute("select 1").fetchone())

            return vicinal.run([(0, 1)], look_up, lockstep=True, out=False)

    with pytest.raises(vicinal.RunFailed, match="check_same_thread=False"):
        run_with()
    assert run_with(check_same_thread=False).passed
