"""The fixtures. pytest loads this module by its entry point."""

import re
import uuid
from collections.abc import Generator, Iterator, Mapping
from typing import Any

import pytest

from .cluster import Cluster

# Of each cluster, in the report of a failed test.
LOG_LINES = 100
# Kafka allows 249 characters, and this leaves room for suffixes such as "-dead".
MAX_PREFIX = 100


@pytest.fixture(scope="session")
def drave_settings() -> Mapping[str, str | int | bool]:
    """Broker settings for `drave` and `drave_cluster`. Override this fixture to change them."""
    return {}


@pytest.fixture(scope="session")
def drave(drave_settings: Mapping[str, str | int | bool]) -> Iterator[Cluster]:
    """One node that all tests of the session share. Each xdist worker has its own."""
    with Cluster(settings=drave_settings) as cluster:
        yield cluster


@pytest.fixture
def drave_topic(drave: Cluster, request: pytest.FixtureRequest) -> str:
    """The name of a new topic with one partition on `drave`."""
    prefix = re.sub(r"[^A-Za-z0-9]+", "-", request.node.name)[:MAX_PREFIX].strip("-")
    name = f"{prefix}-{uuid.uuid4().hex[:12]}"
    drave.create_topic(name)
    return name


@pytest.fixture
def drave_cluster(drave_settings: Mapping[str, str | int | bool]) -> Iterator[Cluster]:
    """Three nodes for one test, which may kill, stop and start them."""
    with Cluster(nodes=3, settings=drave_settings) as cluster:
        yield cluster


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """Adds the logs of a failed test's clusters to its report."""
    report = (yield).get_result()
    if not report.failed:
        return
    for name, value in (getattr(item, "funcargs", None) or {}).items():
        if isinstance(value, Cluster):
            report.sections.append((f"Drave log of {name}", "\n".join(value.log().splitlines()[-LOG_LINES:])))
