"""etcd, the API server, the controllers and the scheduler."""

import json
import os
import secrets

from processes import certificate, run, until

from .node import ADDRESS, OWNER, SERVICES, Node

URL = f"https://{ADDRESS}:6443"
# Relative to the node's folder, in which its programs run.
CERTIFICATE, KEY, KUBECONFIG = "api.crt", "api.key", "kubeconfig"


def start(node: Node) -> None:
    write_credentials(node)
    node.start("etcd", "--data-dir=etcd", "--unsafe-no-fsync")
    start_api_server(node)
    until("the API server is ready", lambda: run("kubectl", "get", "--raw=/readyz"))
    options = [f"--kubeconfig={KUBECONFIG}", "--leader-elect=false", "--secure-port=0"]
    node.start("kube-controller-manager", *options, "--flex-volume-plugin-dir=/run/flex")
    node.start("kube-scheduler", *options)


def write_credentials(node: Node) -> None:
    """All components and the tests share one administrator."""
    token = secrets.token_hex()
    public, key = certificate(node.folder / "api", f"IP:{ADDRESS}")
    config = {
        "clusters": [{"name": "test", "cluster": {"server": URL, "certificate-authority": str(public)}}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    kubeconfig = node.write(KUBECONFIG, json.dumps(config))
    for file in (key, kubeconfig, node.write("tokens", f"{token},admin,admin,system:masters\n")):
        os.chown(file, OWNER, OWNER)
        file.chmod(0o600)
    os.environ.update(KUBECONFIG=str(kubeconfig), KUBECACHEDIR=str(node.folder / "cache"))


def start_api_server(node: Node) -> None:
    node.start(
        "kube-apiserver",
        "--etcd-servers=http://127.0.0.1:2379",
        f"--advertise-address={ADDRESS}",
        f"--service-cluster-ip-range={SERVICES}",
        "--authorization-mode=RBAC",
        "--feature-gates=PodTopologyLabelsAdmission=true",
        "--token-auth-file=tokens",
        f"--tls-cert-file={CERTIFICATE}",
        f"--tls-private-key-file={KEY}",
        f"--kubelet-client-certificate={CERTIFICATE}",
        f"--kubelet-client-key={KEY}",
        "--kubelet-preferred-address-types=InternalIP",
        f"--service-account-issuer={URL}",
        f"--service-account-key-file={KEY}",
        f"--service-account-signing-key-file={KEY}",
    )
