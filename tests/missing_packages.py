"""A pytest plugin that skips the tests whose packages the small installation lacks.

Only ``make test-changed`` loads it, and only until some other target has installed everything.
"""

import pytest

OWN_PACKAGES = ("vicinal", "tests", "benchmarks", "docs")


def find_missing_package(error):
    """Return the name of the outside package whose absence led to an error, or None."""
    while error is not None:
        if isinstance(error, ModuleNotFoundError) and error.name:
            return None if "." in error.name or error.name in OWN_PACKAGES else error.name
        error = error.__cause__ or error.__context__
    return None


def skip_if_package_is_missing(report, call, path):
    if report.failed and call.excinfo and (package := find_missing_package(call.excinfo.value)):
        report.outcome = "skipped"
        report.longrepr = (str(path), 0, f"needs {package}, which `make check` installs")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    report = yield
    skip_if_package_is_missing(report, call, item.path)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    report = yield
    skip_if_package_is_missing(report, getattr(report, "call", None), collector.path)
    return report
