"""Test the check of results in the comparison with other frameworks."""

import pytest

from benchmarks.peers import work

JOB = {"agents": 3, "rounds": 400, "processes": []}


def average(job):
    nodes = [work.Node(i, job) for i in range(job["agents"])]
    pending = [(node, message) for node in nodes for message in node.start()]
    for sender, message in pending:
        for j in sender.neighbours:
            pending += [(nodes[j], answer) for answer in nodes[j].hear(sender.me, *message)]
    return [node.result() for node in nodes]


@pytest.mark.parametrize("job", [JOB, JOB | {"complete": True}], ids=["tree", "complete"])
def test_a_run_that_skips_half_of_its_rounds_fails_although_it_has_converged(capsys, job):
    work.print_figures(job, average(job))
    assert "rounds_per_second" in capsys.readouterr().out
    with pytest.raises(AssertionError, match="wrong totals"):
        work.print_figures(job, average(job | {"rounds": 200}))
