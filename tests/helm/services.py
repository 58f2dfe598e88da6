"""Stands in for cluster DNS with a hosts file that all pods share, and for node ports with a proxy on loopback."""

import select
import socket
from contextlib import suppress
from threading import Thread
from typing import Any

from control_plane import ControlPlane


class Services:
    def __init__(self, api: ControlPlane) -> None:
        self.api = api
        self.hosts = api.folder / "hosts"
        self.hosts.touch()
        # Nothing listens there, so other names fail at once.
        resolver = api.folder / "resolv.conf"
        resolver.write_text("nameserver 127.0.0.1\n")
        self.mounts = [f"--volume={file}:/etc/{file.name}:ro" for file in (self.hosts, resolver)]
        self.targets: dict[int, tuple[str, int]] = {}
        self.open_ports: set[int] = set()

    def update(self) -> None:
        services = {item["metadata"]["uid"]: item for item in self.api.request("GET", "/api/v1/services")["items"]}
        lines, targets = ["127.0.0.1 localhost"], {}
        for group in self.api.request("GET", "/apis/discovery.k8s.io/v1/endpointslices")["items"]:
            service = services.get(group["metadata"]["ownerReferences"][0]["uid"])
            for endpoint in group["endpoints"] or []:
                if service and endpoint["conditions"]["ready"]:
                    lines.append(hosts_line(service, endpoint))
                    if (port := service["spec"]["ports"][0].get("nodePort")) and group["ports"]:
                        targets[port] = (endpoint["addresses"][0], group["ports"][0]["port"])
        # A mounted file cannot be replaced, and truncating it would hide all names for a moment.
        with self.hosts.open("r+") as file:
            file.write("\n".join([*sorted(lines), ""]).ljust(self.hosts.stat().st_size, "\n"))
        self.targets = targets
        for port in targets.keys() - self.open_ports:
            Thread(target=self.accept, args=[socket.create_server(("127.0.0.1", port)), port], daemon=True).start()
            self.open_ports.add(port)

    def accept(self, listener: socket.socket, port: int) -> None:
        while True:
            Thread(target=self.forward, args=[listener.accept()[0], port], daemon=True).start()

    def forward(self, client: socket.socket, port: int) -> None:
        with suppress(OSError, KeyError), client, socket.create_connection(self.targets[port]) as server:
            while True:
                for source in select.select([client, server], [], [])[0]:
                    if not (data := source.recv(65536)):
                        return
                    (server if source is client else client).sendall(data)


def hosts_line(service: Any, endpoint: Any) -> str:
    name, namespace = service["metadata"]["name"], service["metadata"]["namespace"]
    if "hostname" in endpoint:
        name = f"{endpoint['hostname']}.{name}"
    return f"{endpoint['addresses'][0]} {name}.{namespace}.svc.cluster.local {name}.{namespace}.svc {name}"
