"""Read the coarse answers of a run."""


def list_coarse_answers(result):
    """Return a run's coarse answers. It must fail ``accuracy`` if it has any, and pass all else."""
    sentences = result.numbers.get("coarse_answers", [])
    failed = [check.name for check in result.checks if check.verdict == "fail"]
    assert (result.passed, failed) == ((False, ["accuracy"]) if sentences else (True, [])), result.verdict
    assert not sentences or sentences[0] in result.verdict
    return sentences
