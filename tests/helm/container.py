"""Translates a pod with one container to the arguments of `docker create`."""

import base64
import re
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from control_plane import ControlPlane
from processes import run


def expand(text: str, variables: dict[str, str]) -> str:
    return re.sub(r"\$\$|\$\((\w+)\)", lambda found: variables.get(found[1], found[0]) if found[1] else "$", text)


@dataclass
class Container:
    api: ControlPlane
    pod: Any
    # The label of all Docker objects of this cluster.
    label: str

    def arguments(self) -> list[str]:
        spec = self.pod["spec"]
        (container,) = spec["containers"]
        variables = self.environment(container)
        options = ["--user={runAsUser}:{runAsGroup}".format(**spec["securityContext"]), "--read-only", "--cap-drop=ALL"]
        options += [f"--env={name}={value}" for name, value in variables.items()]
        volumes = {volume["name"]: volume for volume in spec["volumes"]}
        mounts = [mount for mount in container["volumeMounts"] if not mount["name"].startswith("kube-api-access")]
        options += [self.mount(volumes[mount["name"]], mount["mountPath"]) for mount in mounts]
        return [*options, container["image"], *(expand(word, variables) for word in container.get("command", []))]

    def data(self, kind: str, name: str) -> dict[str, str]:
        data = self.api.get(self.pod["metadata"]["namespace"], f"{kind.lower()}s/{name}")["data"]
        return {key: base64.b64decode(value).decode() if kind == "secret" else value for key, value in data.items()}

    def environment(self, container: Any) -> dict[str, str]:
        variables: dict[str, str] = {}
        for source in container.get("envFrom", []):
            ((kind, reference),) = source.items()
            variables |= self.data(kind.removesuffix("Ref"), reference["name"])
        for variable in container["env"]:
            source = variable.get("valueFrom")
            variables[variable["name"]] = self.value(source) if source else expand(variable.get("value", ""), variables)
        return variables

    def value(self, source: Any) -> str:
        ((kind, reference),) = source.items()
        if kind != "fieldRef":
            return self.data(kind.removesuffix("KeyRef"), reference["name"])[reference["key"]]
        if label := re.fullmatch(r"metadata.labels\['(.*)'\]", reference["fieldPath"]):
            return self.pod["metadata"]["labels"].get(label[1], "")
        part, field = reference["fieldPath"].split(".")
        return "127.0.0.1" if field == "hostIP" else self.pod[part][field]

    def mount(self, volume: Any, target: str) -> str:
        if "emptyDir" in volume:
            return f"--tmpfs={target}:mode=1777"
        if reference := volume.get("persistentVolumeClaim"):
            claim = self.api.get(self.pod["metadata"]["namespace"], f"persistentvolumeclaims/{reference['claimName']}")
            name = run("docker", "volume", "create", f"--label={self.label}", claim["metadata"]["uid"])
            return f"--volume={name}:{target}"
        return f"--volume={self.write_files(volume)}:{target}:ro"

    def update_files(self) -> None:
        for volume in self.pod["spec"]["volumes"]:
            if volume.keys() & {"configMap", "secret"}:
                self.write_files(volume)

    def write_files(self, volume: Any) -> Path:
        """Like the kubelet, changes all files at once by replacing the link ..data."""
        sources = volume["projected"]["sources"] if "projected" in volume else [volume]
        files = {name: text for source in sources for name, text in self.files(source).items()}
        folder = self.api.folder / self.pod["metadata"]["uid"] / volume["name"]
        data = folder / "..data"
        if {file.name: file.read_text() for file in data.glob("*")} != files:
            version = folder / f"..{time.time_ns()}"
            version.mkdir(parents=True)
            for name, text in files.items():
                (version / name).write_text(text)
                if not (folder / name).is_symlink():
                    (folder / name).symlink_to(f"..data/{name}")
            (folder / "..new").symlink_to(version.name)
            (folder / "..new").replace(data)
        return folder

    def files(self, source: Any) -> dict[str, str]:
        kind = "secret" if "secret" in source else "configMap"
        reference = source[kind]
        data = self.data(kind, reference.get("secretName") or reference["name"])
        return {item["path"]: data[item["key"]] for item in reference["items"]} if "items" in reference else data
