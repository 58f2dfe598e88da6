"""Objects in the current namespace."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from processes import attempt, run, until


def get(*names: str) -> Any:
    return json.loads(run("kubectl", "get", *names, "--output=json"))


def create(*objects: object) -> None:
    run("kubectl", "create", "--filename=-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def create_secret(name: str, data: dict[str, str]) -> None:
    create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data})


def execute(pod: str, *command: str, stdin: str = "") -> str:
    return run("kubectl", "exec", *(["--stdin"] if stdin else []), pod, "--", *command, stdin=stdin)


def evict(pod: str) -> None:
    metadata = get(f"pod/{pod}")["metadata"]
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
    path = f"/api/v1/namespaces/{metadata['namespace']}/pods/{pod}/eviction"
    run("kubectl", "create", f"--raw={path}", "--filename=-", stdin=eviction)


def restarts(pod: str) -> int:
    return get(f"pod/{pod}")["status"]["containerStatuses"][0]["restartCount"]


def enter_new_namespace(name: str) -> None:
    run("kubectl", "create", "namespace", name)
    run("kubectl", "label", "namespace", name, "pod-security.kubernetes.io/enforce=restricted")
    run("kubectl", "config", "set-context", "--current", f"--namespace={name}")
    until("the namespace admits pods", lambda: get("serviceaccount/default"))


@contextmanager
def cordoned(node: str) -> Iterator[None]:
    """New pods stay pending meanwhile."""
    run("kubectl", "cordon", node)
    yield
    run("kubectl", "uncordon", node)


def print_state() -> None:
    print(attempt("kubectl", "get", "pods,pvc,jobs", "--output=wide").stdout)
    print(*attempt("kubectl", "events").stdout.splitlines()[-20:], sep="\n")
    for pod in attempt("kubectl", "get", "pods", "--output=name").stdout.split():
        print(f"---- {pod}\n{attempt('kubectl', 'logs', '--tail=30', pod).stdout}")
