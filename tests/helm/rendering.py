"""The chart without a cluster. It needs only helm."""

import re
import tomllib

from processes import ROOT, refused, run
from release import CHART

SECURE = "tls.existingSecret=tls,auth.enabled=true"
USER = f"{SECURE},auth.users[0].name=shop"
BAD_VALUES = {
    "image.repository=": "push the Drave image",
    "image.repository=drave:1": "move it to image.tag",
    "image.tag=latest-static": "without -static",
    "replicas=2": "3 or more",
    "replicas=many": "integer",
    "replicaCount=4": "replicaCount",
    "persistence.size=10GB": "size",
    "fullnameOverride=a.b": "lowercase letters",
    "racks.label=row": "racks.source=nodes",
    "racks.source=nodes": "label the nodes",
    "config.log.dirs=/tmp": "use persistence",
    "config.default.replication.factor=4": "raise replicas",
    "auth.enabled=true": "set tls.existingSecret",
    "auth.users[0].name=shop": "set auth.enabled=true",
    USER: "either existingSecret or password",
    f"{USER},auth.users[1].name=shop": "listed twice",
    f"{USER},auth.users[0].acls[0].operations[0]=read": "give each ACL",
    f"{USER},auth.users[0].acls[0].operations[0]=read,auth.users[0].acls[0].group=a\tb": "group",
    "external.enabled=true": "unprotected",
    f"{SECURE},external.enabled=true,external.host=kafka": "its own address",
    f"{SECURE},external.enabled=true,external.hosts[0]=kafka": "each of the 3 pods",
    f"{SECURE},sqs.enabled=true": "set sqs.existingSecret",
    "sqs.enabled=true,config.drave.sqs.listeners=:9000": "remove that setting",
    "minReadySeconds=-1": "minReadySeconds",
    "objectStorage.existingSecret=store": "set objectStorage.url",
    "objectStorage.options.secret_access_key=x": "move it to objectStorage.existingSecret",
    "monitoring.alerts=alerts.yml": "--set-file",
}


def render(*options: str) -> str:
    return run("helm", "template", "drave", CHART, "--set=image.repository=drave", *options)


def lint() -> None:
    run("helm", "lint", "--strict", CHART, "--set=image.repository=drave")
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    assert f"\nversion: {version}\nappVersion: {version}\n" in (CHART / "Chart.yaml").read_text()


def refuse_bad_values() -> None:
    for values, message in BAD_VALUES.items():
        refused(message, render, f"--set={values}")


def render_objects_for_prometheus() -> None:
    alerts = ROOT / "docs/monitoring/alerts.yml"
    text = render("--set=monitoring.podMonitor=true", f"--set-file=monitoring.alerts={alerts}")
    assert "kind: PodMonitor" in text and "alert: NodeDown" in text
    assert 'targetLabel: drave_cluster, replacement: "default/drave"' in text


def render_without_a_minimum_of_in_sync_replicas() -> None:
    assert "min.insync.replicas" not in render('--set-json=config={"min.insync.replicas": null}')


def open_the_ports_of_the_listeners() -> None:
    def ports(template: str, pattern: str) -> list[str]:
        text = render("--set=sqs.enabled=true,schemaRegistry.enabled=true", f"--show-only=templates/{template}.yaml")
        return re.findall(pattern, text)

    assert ports("services", r"port: (\d+)") == ["9092", "8081", "9324", "9091", "9092", "9093"]
    assert ports("policies", r"port: (\d+)") == ports("statefulset", r"containerPort: (\d+)")
    assert ports("policies", r"port: (\d+)}]\s+from:") == ["9091", "9093", "9095"]


def pause_in_the_hook_before_kubernetes_1_34() -> None:
    for version, pause in (("1.33.9", 45), ("1.34.0", 0)):
        text = render(f"--kube-version={version}")
        assert "minReadySeconds: 45" in text and f'pre-stop.sh, "3600", "{pause}"]' in text
        # An upgrade from 0.6.0 with --reuse-values lacks the value.
        assert render(f"--kube-version={version}", "--set=minReadySeconds=null") == text
    assert "minReadySeconds: 0" in render("--set=minReadySeconds=0")


if __name__ == "__main__":
    lint()
    refuse_bad_values()
    render_objects_for_prometheus()
    render_without_a_minimum_of_in_sync_replicas()
    open_the_ports_of_the_listeners()
    pause_in_the_hook_before_kubernetes_1_34()
