"""A user with ACLs on some prefixes. DRAVE_TEST_USERS is the address of the listener for SCRAM users."""

import os
import subprocess
from pathlib import Path

from sqs_support import RoundRobin, drave, set_password

HOME = Path(os.environ["DRAVE_TEST_HOME"])


class Tenant:
    def __init__(self, name: str, topics: list[str], groups: list[str]) -> None:
        self.resources = [f"--topic {it} --prefix" for it in topics] + [f"--group {it} --prefix" for it in groups]
        for resource in self.resources:
            drave(f"acl add User:{name} --operation all {resource}")
        self.secret = set_password(name, "password")
        self.sqs = RoundRobin(name, self.secret)
        self.properties = HOME / f"{name}.properties"
        self.properties.write_text(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n"
            "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required "
            f'username="{name}" password="password";\n'
        )

    def attempt(self, words: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        command = [HOME / "drave", *words.split(), "--command-config", self.properties]
        variables = {"HOME": str(HOME), "DRAVE_BOOTSTRAP": os.environ["DRAVE_TEST_USERS"]}
        return subprocess.run(command, input=stdin, env=variables, capture_output=True, text=True, check=False)

    def drave(self, words: str, stdin: str = "") -> str:
        outcome = self.attempt(words, stdin)
        assert outcome.returncode == 0, outcome
        return outcome.stdout
