"""A Kubernetes cluster of one node, built from packages. Its kubelet runs in rootless mode."""

import tempfile
from contextlib import ExitStack
from pathlib import Path

from . import control_plane, kubelet, services, volumes
from .node import Node


def start(cleanup: ExitStack, programs: Path) -> Node:
    """Afterwards, kubectl, helm and all clients of this process reach the cluster, and nothing else."""
    folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="drave-kubernetes-")))
    node = Node(cleanup, folder, programs)
    try:
        control_plane.start(node)
        services.start(node)
        kubelet.start(node)
        volumes.create(node)
    except Exception:
        node.print_logs()
        raise
    return node
