"""Installs the previous release, and checks which build the pods run."""

import re

import kubectl
from release import Build, Release


def assert_runs(release: Release, build: Build) -> None:
    release.await_rollout()
    versions = {kubectl.execute(pod, "drave", "--version") for pod in release.pods()}
    assert versions == {build.version()}, versions
    release.produce()
    release.check_records()


def install_the_previous_release(release: Release) -> None:
    (commit,) = re.findall(r"\((\w+)\)", release.previous.version())
    release.install(release.previous.values() | release.create_tls_secret(), release.chart_of(commit))
    assert_runs(release, release.previous)
