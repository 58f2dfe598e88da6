"""Checks with promtool that the rules and the dashboard in docs/monitoring keep clusters apart.

Also checks that the manual has a remedy for each alert.
"""

import json
import re
import subprocess
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
FILES = HERE.parents[1] / "docs/monitoring"
CLUSTER = "job, namespace, drave_cluster"


def require_selector(query: str, labels: str) -> None:
    selectors = re.findall(r"\b(?:up|(?:kafka|process|drave(?!_cluster))_\w+)\b(\{[^}]*)?", query)
    assert selectors and all(it.startswith("{" + labels) for it in selectors), f"select {labels} in: {query}"


def check_rules(file: Path) -> None:
    subprocess.run(["promtool", "check", "rules", file], check=True)
    for query in re.findall(r"expr: (.*)", file.read_text()):
        require_selector(query, 'job="drave"')
        for grouping in re.findall(r"\b(?:sum|min|max|avg|count|group)\b(.*?\))", query):
            assert grouping.startswith(f" by ({CLUSTER}"), f"group by {CLUSTER} in: {query}"


def check_dashboard() -> None:
    dashboard = json.loads((FILES / "dashboard.json").read_text())
    assert "cluster" in [variable["name"] for variable in dashboard["templating"]["list"]]
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", [])]
    for query in queries:
        require_selector(query, 'job="drave",drave_cluster="$cluster"')
    rules = [{"record": f"query{n}", "expr": it.replace("$__rate_interval", "1m")} for n, it in enumerate(queries)]
    with tempfile.NamedTemporaryFile("w", prefix="dashboard-") as file:
        print(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}), file=file, flush=True)
        subprocess.run(["promtool", "check", "rules", file.name], check=True)


def check_sample_configuration() -> None:
    (sample,) = re.findall(r"(?s)```yaml\n(.*?)```", (FILES.parent / "operate/monitor.md").read_text())
    text = sample.replace("alerts.yml", str(FILES / "alerts.yml"))
    subprocess.run(["promtool", "check", "config", "/dev/stdin"], input=text, text=True, check=True)


def check_remedies() -> None:
    page = (FILES.parent / "operate/troubleshooting.md").read_text()
    for alert in re.findall(r"alert: (\w+)", (FILES / "alerts.yml").read_text()):
        assert f"`{alert}`" in page, f"add {alert} to troubleshooting.md"


if __name__ == "__main__":
    check_rules(FILES / "alerts.yml")
    check_rules(FILES / "other-names.yml")
    check_dashboard()
    check_sample_configuration()
    check_remedies()
    subprocess.run(["promtool", "test", "rules", HERE / "alerts.yml"], check=True)
