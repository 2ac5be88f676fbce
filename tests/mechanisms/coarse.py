"""Read the coarse answers of a run."""

from vicinal.node.consensus._runs import relative_tolerance


def stop_means_early(monkeypatch):
    """Let agents give up on a mean near zero as soon as they do after the many rounds of a slow graph."""
    monkeypatch.setattr(relative_tolerance, "_FINEST_SPREAD", 1e-10)


def list_coarse_answers(result):
    """Return a run's coarse answers. It must fail ``accuracy`` if it has any, and pass all else."""
    sentences = result.numbers.get("coarse_answers", [])
    failed = [check.name for check in result.checks if check.verdict == "fail"]
    assert (result.passed, failed) == ((False, ["accuracy"]) if sentences else (True, [])), result.verdict
    assert not sentences or sentences[0] in result.verdict
    return sentences
