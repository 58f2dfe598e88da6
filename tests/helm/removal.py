"""Removes a release and its namespace, as the manual advises."""

import kubectl
from processes import run
from release import Release


def uninstall(release: Release) -> None:
    claims = len(kubectl.get("pvc")["items"])
    release.uninstall()
    assert not release.pods() and not kubectl.get("statefulsets,services,pdb,networkpolicies")["items"]
    assert len(kubectl.get("pvc")["items"]) == claims >= 3


def delete_the_volumes_and_the_namespace(release: Release) -> None:
    run("kubectl", "delete", "pvc", "--selector=app.kubernetes.io/instance=drave")
    assert not kubectl.get("pvc")["items"]
    # If a broker's pod were left, the namespace could wait for the controller's next resync, every five minutes.
    run("kubectl", "delete", "namespace", release.namespace, "--timeout=2m")


STEPS = [uninstall, delete_the_volumes_and_the_namespace]
