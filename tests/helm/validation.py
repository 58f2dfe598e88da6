"""Objects that the API server validates, but that this cluster does not run."""

import json
import shutil

from processes import ROOT, run
from release import CHART, Release
from rendering import render


def accept_optional_objects(release: Release) -> None:
    dashboard = f"--set-file=monitoring.dashboard={ROOT}/docs/monitoring/dashboard.json"
    text = render(f"--namespace={release.namespace}", f"--values={ROOT}/tests/helm/options.yaml", dashboard)
    accepted = run("kubectl", "create", "--dry-run=server", "--filename=-", "--output=yaml", stdin=text)
    assert "hostname: kafka-2.example.com" in accepted and "grafana_dashboard" in accepted


def accept_the_chart_as_a_dependency(release: Release) -> None:
    parent = release.folder / "shop"
    shutil.copytree(CHART, parent / "charts/drave")
    dependency = {"name": "drave", "version": "*", "condition": "drave.enabled"}
    chart = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}
    (parent / "Chart.yaml").write_text(json.dumps(chart))
    command = ["helm", "template", "shop", str(parent), f"--namespace={release.namespace}", "--set=global.team=shop"]
    assert not run(*command, "--set=drave.enabled=false")
    text = run(*command, "--set=drave.enabled=true,drave.image.repository=drave,drave.fullnameOverride=kafka")
    accepted = run("kubectl", "create", "--dry-run=server", "--filename=-", stdin=text)
    assert "statefulset.apps/kafka created" in accepted and "pre-stop.sh: |" in text


STEPS = [accept_optional_objects, accept_the_chart_as_a_dependency]
