"""Stands in for the kubelet's endpoint from which the API server reads the logs of pods."""

import ssl
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import urlsplit

from control_plane import ZONES, ControlPlane


def serve_logs(cleanup: ExitStack, api: ControlPlane) -> None:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            namespace, pod, _container = urlsplit(self.path).path.removeprefix("/containerLogs/").split("/")
            uid = api.get(namespace, f"pods/{pod}")["metadata"]["uid"]
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write((api.folder / f"pod-{uid}.log").read_bytes())

    server = cleanup.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(api.certificate, api.key)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    Thread(target=server.serve_forever).start()
    cleanup.callback(server.shutdown)
    status = {
        "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": server.server_port}},
    }
    for zone in ZONES:
        api.request("PATCH", f"/api/v1/nodes/node-{zone}/status", {"status": status})
