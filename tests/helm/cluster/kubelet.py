"""The kubelet and its container runtime."""

import json

from processes import run, until

from . import images
from .control_plane import CERTIFICATE, KUBECONFIG
from .node import ADDRESS, NAME, PODS, SERVICES, Node

ZONE = "zone-a"
CONTAINERD = """
version = 2
root = "{folder}/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]

[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{pause}"
cni = {{bin_dir = "/usr/lib/cni", conf_dir = "{folder}/cni"}}
# These need the real root.
restrict_oom_score_adj = true
disable_apparmor = true
disable_hugetlb_controller = true
"""


def start(node: Node) -> None:
    start_containerd(node)
    node.start(
        "kubelet",
        f"--config={node.write('kubelet.json', json.dumps(configuration(node)))}",
        f"--kubeconfig={KUBECONFIG}",
        f"--root-dir={node.folder}/kubelet",
        f"--node-ip={ADDRESS}",
        f"--node-labels=topology.kubernetes.io/zone={ZONE}",
    )
    until("the node is ready", lambda: run("kubectl", "wait", "--for=condition=Ready", f"node/{NAME}", "--timeout=0"))


def start_containerd(node: Node) -> None:
    # The addresses are assigned in turn, so each pod gets a new one.
    addresses = {"type": "host-local", "subnet": PODS, "routes": [{"dst": SERVICES}]}
    bridge = {"type": "bridge", "bridge": "pods", "isGateway": True, "hairpinMode": True, "ipam": addresses}
    node.write("cni/pods.conflist", json.dumps({"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]}))
    config = node.write("containerd.toml", CONTAINERD.format(folder=node.folder, pause=images.PAUSE))
    node.start("containerd", f"--config={config}")
    until("containerd answers", lambda: node.run("ctr", "version"))
    images.load_pause(node)


def configuration(node: Node) -> dict[str, object]:
    return {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "featureGates": {"KubeletInUserNamespace": True},
        "cgroupDriver": "cgroupfs",
        "failSwapOn": False,
        "authentication": {"x509": {"clientCAFile": CERTIFICATE}},
        "authorization": {"mode": "AlwaysAllow"},
        "clusterDNS": [ADDRESS],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        "podLogsDir": f"{node.folder}/pods",
        "volumePluginDir": "/run/flex",
        "podPidsLimit": 1024,
        # Mounted Secrets and ConfigMaps follow their sources this often.
        "syncFrequency": "3s",
        # A disk that is nearly full must not cost pods, or images that cannot be pulled again.
        "evictionHard": {"memory.available": "10Mi"},
        "imageGCHighThresholdPercent": 100,
    }
