"""etcd, the API server and the controllers of Kubernetes, on loopback."""

import json
import os
import secrets
import ssl
import urllib.request
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from processes import TIMEOUT, certificate, free_ports, run, serve, until

CONTROLLERS = "statefulset,job,garbagecollector,serviceaccount,disruption,endpointslice,pvc-protection,namespace"
ZONES = ["zone-a", "zone-b", "zone-c"]


class ControlPlane:
    def __init__(self, cleanup: ExitStack, folder: Path) -> None:
        self.cleanup, self.folder = cleanup, folder
        port, etcd_port, peer_port = free_ports(3)
        self.url, self.token = f"https://127.0.0.1:{port}", secrets.token_hex()
        self.certificate, self.key = certificate(folder / "api", "IP:127.0.0.1")
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.certificate))
        self.http = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        etcd = f"http://127.0.0.1:{etcd_port}"
        self.start_etcd(etcd, f"http://127.0.0.1:{peer_port}")
        self.start_api_server(port, etcd)
        self.write_kubeconfig()
        until("the API server is ready", lambda: run("kubectl", "get", "--raw=/readyz"))
        self.start_controllers()
        for zone in ZONES:
            metadata = {"name": f"node-{zone}", "labels": {"topology.kubernetes.io/zone": zone}}
            self.request("POST", "/api/v1/nodes", {"metadata": metadata})
        until("the controllers run", lambda: self.get("default", "serviceaccounts/default"))

    def start(self, program: str, *options: str) -> None:
        serve(self.cleanup, self.folder / f"{program}.log", program, *options)

    def start_etcd(self, url: str, peer: str) -> None:
        urls = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}", f"--listen-peer-urls={peer}"]
        self.start("etcd", f"--data-dir={self.folder}/etcd", "--unsafe-no-fsync", *urls)

    def start_api_server(self, port: int, etcd: str) -> None:
        (self.folder / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        self.start(
            "kube-apiserver",
            f"--etcd-servers={etcd}",
            f"--secure-port={port}",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.96.0.0/24",
            "--authorization-mode=RBAC",
            "--feature-gates=PodTopologyLabelsAdmission=true",
            f"--token-auth-file={self.folder}/tokens",
            f"--tls-cert-file={self.certificate}",
            f"--tls-private-key-file={self.key}",
            f"--service-account-issuer={self.url}",
            f"--service-account-key-file={self.key}",
            f"--service-account-signing-key-file={self.key}",
        )

    def start_controllers(self) -> None:
        options = [f"--kubeconfig={self.folder}/kubeconfig", "--leader-elect=false", "--secure-port=0"]
        self.start("kube-controller-manager", f"--controllers={CONTROLLERS}", *options)

    def write_kubeconfig(self) -> None:
        cluster = {"server": self.url, "certificate-authority": str(self.certificate)}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        path = self.folder / "kubeconfig"
        path.touch(0o600)
        path.write_text(json.dumps(config))
        os.environ.update(KUBECONFIG=str(path), KUBECACHEDIR=str(self.folder / "cache"))

    def request(self, method: str, path: str, body: object = None) -> Any:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, headers, method=method)
        with self.http.open(request, timeout=TIMEOUT) as response:
            return json.load(response)

    def get(self, namespace: str, path: str) -> Any:
        return self.request("GET", f"/api/v1/namespaces/{namespace}/{path}")
