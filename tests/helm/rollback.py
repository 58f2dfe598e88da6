"""Upgrades the chart and the image of the previous release one after the other, and rolls both back."""

import kubectl
import upgrade
from cluster import node
from processes import run, until
from release import CHART, Release
from upgrade import assert_runs


def install_the_previous_release(release: Release) -> None:
    release.values["minReadySeconds"] = 0
    upgrade.install_the_previous_release(release)


def upgrade_only_the_chart(release: Release) -> None:
    """A container that restarts during the update runs the new scripts with its old settings."""
    before, script = release.pods(), (CHART / "scripts/start.sh").read_text().strip()
    with kubectl.cordoned(node.NAME):
        # The annotation replaces the pods even if the two charts render the same ones.
        release.apply({"podAnnotations": {"chart": "new"}})
        release.await_replacement("drave-2", before["drave-2"])
        until("pod 0 has the new script", lambda: kubectl.execute("drave-0", "cat", "/etc/drave/start.sh") == script)
        kubectl.execute("drave-0", "kill", "1")
        until("pod 0 serves again", lambda: kubectl.restarts("drave-0") and "ready on" in release.log("drave-0"))
    assert_runs(release, release.previous)


def upgrade_the_image(release: Release) -> None:
    release.apply(release.current.values())
    assert_runs(release, release.current)


def roll_back_the_image(release: Release) -> None:
    release.apply(release.previous.values())
    assert_runs(release, release.previous)


def roll_back_the_chart(release: Release) -> None:
    run("helm", "rollback", "drave", "1")
    assert_runs(release, release.previous)


STEPS = [
    install_the_previous_release,
    upgrade_only_the_chart,
    upgrade_the_image,
    roll_back_the_image,
    roll_back_the_chart,
]
