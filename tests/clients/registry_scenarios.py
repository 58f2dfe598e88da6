"""Runs the Gherkin scenarios of axonops-schema-registry that describe Confluent's registry, and lists those that fail.

usage: registry_scenarios.py REGISTRY_URL FEATURES_DIRECTORY
"""

import http.client
import json
import re
import sys
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

from gherkin import Compiler, Parser

# Of about 1,600. Fewer mean that the directory is the wrong one.
MIN_PASSED = 1500
# One scenario of each file fails at a difference that docs/use/schemas.md lists.
DIFFERENCES = [
    "mode_exhaustive.feature",  # An import cannot replace a version.
    "modeling_protobuf_compatibility.feature",  # A field may move out of a oneof.
    "references_exhaustive.feature",  # A soft-deleted schema keeps the versions that it references.
    "schema_lookup.feature",  # The lookup of an invalid schema has status 422.
]
# These tags mark the features and the storage of the suite's own registry.
OTHER_PRODUCT = re.compile(
    "@(analysis|audit.*|auth|axonops-only|cassandra|contexts|data-contracts|import|jwt|kms|mcp|memory|mtls|mysql|oidc"
    "|operational|pending-impl|postgres)"
)
NO_EFFECT = re.compile("the audit log |no subjects exist")
# A scenario with such a step is skipped.
UNSUPPORTED = re.compile("goroutines|Prometheus")
WORD = re.compile(r'"[^"]*"|\S+')
# The path of the first entry whose words occur in the step.
READS_AND_DELETIONS = {
    "referenced by": "/subjects/{subject}/versions/{version}/referencedby",
    "raw schema for": "/subjects/{subject}/versions/{version}/schema",
    "raw schema by": "/schemas/ids/{id}/schema",
    "subjects for": "/schemas/ids/{id}/subjects",
    "versions for": "/schemas/ids/{id}/versions",
    "by ID": "/schemas/ids/{id}",
    "server version": "/v1/metadata/version",
    "cluster ID": "/v1/metadata/id",
    "schema types": "/schemas/types",
    "contexts": "/contexts",
    "versions of": "/subjects/{subject}/versions",
    "version": "/subjects/{subject}/versions/{version}",
    "config": "/config/{subject}",
    "mode": "/mode/{subject}",
    "subjects": "/subjects",
    "schemas": "/schemas",
    "subject": "/subjects/{subject}",
}


class Step:
    """A sentence, taken apart into its wording and its values."""

    def __init__(self, step: dict[str, Any]) -> None:
        self.document = step.get("argument", {}).get("docString", {}).get("content")
        self.words = WORD.findall(step["text"].rstrip(":"))
        self.wording = " ".join(word for word in self.words if not word.startswith('"'))
        self.strings = [word[1:-1] for word in self.words if word.startswith('"')]

    def after(self, keyword: str, default: str = "") -> list[str]:
        """The values that follow a word, from the last to the first."""
        pairs = zip(self.words, self.words[1:], strict=False)
        values = [value.strip('"') for word, value in pairs if word == keyword and re.match(r'["\d{]', value)]
        return values[::-1] or [default]

    def last_value(self) -> Any:
        last = self.words[-1]
        return last[1:-1] if last.startswith('"') else json.loads(last)


class Scenario:
    def __init__(self, connection: http.client.HTTPConnection) -> None:
        self.connection, self.stored, self.settings = connection, {}, set()
        self.status, self.text, self.headers = None, "", {}

    def call(self, method: str, path: str, body: Any = None) -> None:
        path = re.sub(r"\{\{(\w+)\}\}", lambda name: str(self.stored.get(name[1])), path)
        headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
        target = quote(path.replace("/?", "?"), "/?&=%:")
        if method == "PUT":
            self.settings.add(path.partition("?")[0].rstrip("/"))
        self.connection.request(method, target, None if body is None else json.dumps(body), headers)
        response = self.connection.getresponse()
        self.status, self.text, self.headers = response.status, response.read().decode(), response.headers

    @property
    def body(self) -> Any:
        return json.loads(self.text)

    def clear(self) -> None:
        """Deletes what the scenario has left. A referenced subject can only be deleted after its users."""
        # Modes go first, because a read-only mode protects the configuration.
        for path in sorted(self.settings, key=lambda path: (not path.startswith("/mode"), path)):
            self.call("DELETE", path)
        for listed, deletion in [("", ""), ("?deleted=true", "?permanent=true")]:
            previous = None
            self.call("GET", "/subjects" + listed)
            while self.body not in ([], previous):
                previous = self.body
                for subject in previous:
                    self.call("DELETE", f"/subjects/{quote(subject, '')}{deletion}")
                self.call("GET", "/subjects" + listed)

    def perform(self, step: Step) -> bool:
        """Returns whether the step's expectation holds."""
        subject, wording = step.after("subject")[0], step.wording
        if re.search(r"\bshould\b", wording):
            return self.check(step)
        if wording == "the schema registry is running":
            self.call("GET", "/")
            return self.status == 200
        if wording.startswith("I store"):
            self.stored[step.strings[1]] = self.body[step.strings[0]]
        elif step.words[1].isupper():
            self.call(step.words[1], step.strings[0], step.document and json.loads(step.document))
        elif step.document is not None:
            self.submit(step)
            return wording.startswith("I ") or self.status == 200
        elif not re.match("I (get|list|delete|permanently)", wording):
            path, key = ("/mode/{}?force=true", "mode") if " mode" in wording else ("/config/{}", "compatibility")
            self.call("PUT", path.format(subject), {key: step.strings[-1]})
        else:
            path = next(path for words, path in READS_AND_DELETIONS.items() if words in wording)
            version, number = step.after("version", "latest")[0], step.after("ID", "{{schema_id}}")[0]
            query = "?permanent=true" * ("permanently" in wording) + "?deleted=true" * ("with deleted" in wording)
            method = "DELETE" if " delete " in wording else "GET"
            self.call(method, path.format(subject=subject, version=version, id=number) + query)
        return True

    def submit(self, step: Step) -> None:
        """Registers, looks up or checks the schema of a step."""
        wording, subjects, version = step.wording, step.after("subject"), step.after("version", "latest")[0]
        body = json.loads(step.document) if wording.endswith("with references") else {"schema": step.document}
        if (kind := step.words[step.words.index("schema") - 1]).startswith('"'):
            body["schemaType"] = kind.strip('"')
        if "with reference from" in wording:
            referenced = subjects.pop(1 if wording.startswith("I ") else 0)
            body["references"] = [{"name": step.after("reference")[0], "subject": referenced, "version": int(version)}]
            version = "latest"
        path = f"/subjects/{subjects[0]}"
        if wording.startswith("I check"):
            path = f"/compatibility{path}/versions" + f"/{version}" * ("all versions" not in wording)
        elif wording.startswith("I lookup"):
            path += "?deleted=true" * ("with deleted" in wording)
        else:
            path += "/versions"
        self.call("POST", path, body)

    def check(self, step: Step) -> bool:
        wording, strings = step.wording.replace("should not", "should"), step.strings
        if "have exactly" in wording:
            self.call("GET", f"/subjects/{strings[0]}/versions")
            return self.status == 200 and len(self.body) == int(step.after("exactly")[0])
        expectations = {
            "status": lambda: self.status == step.last_value(),
            "error code": lambda: self.body["error_code"] == step.last_value(),
            "compatibility check": lambda: self.body["is_compatible"] == (step.words[-1] == "compatible"),
            "have field": lambda: strings[0] in self.body,
            "equal stored": lambda: self.body[strings[0]] == self.stored[strings[1]],
            "response field": lambda: self.body[strings[0]] == step.last_value(),
            "array of length": lambda: isinstance(self.body, list) and len(self.body) == step.last_value(),
            "contain stored": lambda: self.stored[strings[0]] in self.body,
            "response array": lambda: str(step.last_value()) in map(str, self.body),
            "header": lambda: strings[1] in self.headers[strings[0]],
            "contain": lambda: strings[0] in self.text,
            "valid JSON": lambda: self.body is not None,
            "integer with value": lambda: self.body == step.last_value(),
            "greater than": lambda: self.stored[strings[0]] > step.last_value(),
        }
        holds = next(holds for words, holds in expectations.items() if words in wording)
        return holds() != ("should not" in step.wording)

    def failure(self, steps: list[dict[str, Any]]) -> str | None:
        """Describes the first step that fails."""
        for step in steps:
            try:
                is_right = NO_EFFECT.match(step["text"]) or self.perform(Step(step))
            except (KeyError, TypeError, ValueError, StopIteration):
                is_right = False
            if not is_right:
                return f"{step['text']}: {self.status} {self.text[:200]}"
        return None


def read_scenarios(features: str) -> list[dict[str, Any]]:
    """Imports come first, because Drave never reassigns an id that an earlier scenario has used."""
    scenarios = [
        scenario
        for file in sorted(Path(features).rglob("*.feature"))
        for scenario in Compiler().compile({**Parser().parse(file.read_text()), "uri": file.name})
        if not any(OTHER_PRODUCT.fullmatch(tag["name"]) for tag in scenario["tags"])
    ]
    return sorted(scenarios, key=lambda scenario: not any("IMPORT" in step["text"] for step in scenario["steps"]))


def main(url: str, features: str) -> None:
    connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=60)
    passed, skipped, failed = 0, 0, []
    for scenario in read_scenarios(features):
        if any(UNSUPPORTED.search(step["text"]) for step in scenario["steps"]):
            skipped += 1
            continue
        run = Scenario(connection)
        failure = run.failure(scenario["steps"])
        run.clear()
        if failure:
            failed.append(scenario["uri"])
            print(f"{scenario['uri']}: {scenario['name']}: {failure}", flush=True)
        else:
            passed += 1
    print(f"passed: {passed}, failed: {len(failed)}, skipped: {skipped}")
    sys.exit(passed < MIN_PASSED or sorted(failed) != DIFFERENCES)


if __name__ == "__main__":
    main(*sys.argv[1:])
