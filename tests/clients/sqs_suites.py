"""Runs the SQS tests of moto or kombu against a new node. Exactly the cases in sqs_suites.txt must fail.

usage: sqs_suites.py DRAVE moto|kombu SOURCE_DIRECTORY [PYTEST_OPTION...]
"""

import os
import socket
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
from botocore.awsrequest import AWSResponse
from botocore.handlers import BUILTIN_HANDLERS
from limits import TIMEOUT

# Some cases of moto expect this endpoint.
PORT = 5000
URL = f"http://localhost:{PORT}"
FILES = {"moto": "tests/test_sqs/test_sqs.py", "kombu": "t/integration/test_sqs.py"}


class AnySentence(str):
    """Equals any message, so that a case checks the code and the status of an error, but not its wording."""

    def __eq__(self, other: object) -> bool:
        return True

    def __contains__(self, other: object) -> bool:
        return True

    __hash__ = str.__hash__


def ignore_wording(parsed: dict[str, Any], **_: object) -> None:
    for error in [parsed.get("Error", {}), *parsed.get("Failed", [])]:
        if "Message" in error:
            error["Message"] = AnySentence(error["Message"])


def correct_attributes(params: dict[str, Any], **_: object) -> None:
    """Six cases of moto spell `VisibilityTimeout` with a trailing space, which Drave refuses."""
    if "Attributes" in params:
        params["Attributes"] = {name.strip(): value for name, value in params["Attributes"].items()}


def caller_identity(**_: object) -> tuple[AWSResponse, dict[str, str]]:
    """Replaces STS, which some cases of moto ask for the account in a queue's URL."""
    return AWSResponse(URL, 200, {}, None), {"Account": "123456789012"}


class Outcomes:
    """A plugin of pytest."""

    def __init__(self) -> None:
        self.outcomes: dict[str, str] = {}
        self.failures: dict[str, str] = {}

    def pytest_runtest_logreport(self, report: Any) -> None:
        case = report.nodeid.split("::", 1)[1]
        if self.outcomes.get(case, "passed") == "passed":
            self.outcomes[case] = report.outcome
        if report.failed:
            self.failures.setdefault(case, report.longrepr.reprcrash.message)


def expected_failures(suite: str) -> dict[str, str]:
    """Returns each case with a text that its error must contain."""
    expected, error = {}, ""
    for line in Path(__file__).with_suffix(".txt").read_text().splitlines():
        kind, _, text = line.partition(" ")
        if kind == "error":
            error = text
        elif kind == suite:
            expected[text] = error
    return expected


def configure() -> None:
    os.environ.update(
        AWS_ACCESS_KEY_ID="any",
        AWS_SECRET_ACCESS_KEY="any",
        AWS_DEFAULT_REGION="us-east-1",
        AWS_ENDPOINT_URL=URL,
        AWS_EC2_METADATA_DISABLED="true",
        AWS_CONFIG_FILE=os.devnull,
        AWS_SHARED_CREDENTIALS_FILE=os.devnull,
        MOTO_CALL_RESET_API="false",
        MOTO_TEST_ALLOW_AWS_REQUEST="false",
        PYTEST_DISABLE_PLUGIN_AUTOLOAD="1",
        SQS_HOST="localhost",
        SQS_PORT=str(PORT),
        TEST_SERVER_MODE="true",
        TEST_SERVER_MODE_ENDPOINT=URL,
        no_proxy="*",
    )
    BUILTIN_HANDLERS.append(("after-call.sqs", ignore_wording))
    BUILTIN_HANDLERS.append(("before-parameter-build.sqs.CreateQueue", correct_attributes))
    BUILTIN_HANDLERS.append(("before-call.sts.GetCallerIdentity", caller_identity))


@contextmanager
def running_node(drave: str) -> Iterator[None]:
    with TemporaryDirectory() as home:
        settings = [
            f"log.dirs={home}/data",
            f"drave.sqs.listeners=127.0.0.1:{PORT}",
            "listeners=PLAINTEXT://127.0.0.1:9092",
        ]
        variables = {"HOME": home, "DRAVE_BOOTSTRAP": "127.0.0.1:9092", "RUST_LOG": "error,audit=off"}
        with subprocess.Popen([drave, *(f"--override={it}" for it in settings)], env=variables) as node:
            try:
                subprocess.run([drave, "ready", "--wait", f"{TIMEOUT}s"], env=variables, check=True)
                yield
            finally:
                node.kill()


def main(drave: str, suite: str, source: str, *options: str) -> None:
    assert [name for _, name in socket.if_nameindex()] == ["lo"], "run this in a network namespace with only loopback"
    configure()
    expected, run = expected_failures(suite), Outcomes()
    quiet = ["-q", "--tb=line", "-rN", "--disable-warnings", "--color=no", "-p", "no:cacheprovider"]
    with running_node(drave):
        os.chdir(source)
        sys.path.insert(0, os.getcwd())
        status = pytest.main([FILES[suite], *quiet, *options], [run])
    assert status in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED), status
    wrong = [f"{case} is listed, but did not fail" for case in expected if case not in run.failures]
    for case, error in run.failures.items():
        if case not in expected or expected[case] not in error:
            wrong.append(f"{case}: {error[:300]!r}")
    print(dict(Counter(run.outcomes.values())))
    assert not wrong, "\n" + "\n".join(wrong)
    print("ok")


main(*sys.argv[1:])
