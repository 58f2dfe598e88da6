"""The default StorageClass: local folders, each of which serves one claim."""

import kubectl

from .node import Node

CLASS, COUNT = "folders", 60


def create(node: Node) -> None:
    folders = [f"{node.folder}/volumes/{number}" for number in range(COUNT)]
    node.run("mkdir", "--parents", *folders)
    storage_class = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": CLASS, "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
    }
    kubectl.create(storage_class, *(volume(f"folder-{number}", folder) for number, folder in enumerate(folders)))


def volume(name: str, folder: str) -> dict[str, object]:
    any_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
    spec = {
        "storageClassName": CLASS,
        "capacity": {"storage": "1Ti"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": folder},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [any_node]}},
    }
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}
