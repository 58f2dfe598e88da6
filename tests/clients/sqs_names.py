"""Tries each way to create, delete or restore a name before and after each other one, with two tenants.

Ann has the queue `videos`, with the groups `encoders`, `archivers` and `audit`. The last name is also in Bob's prefix
for topics. Each message says who has sent it to which name.

usage: sqs_names.py URL
"""

import itertools
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from subprocess import CalledProcessError

from botocore.exceptions import ClientError
from sqs_support import Queue, bodies, drave, error_of
from sqs_tenant import Tenant

TENANTS = {"ann": Tenant("ann", ["a-"], ["a-", "x-"]), "bob": Tenant("bob", ["b-", "x-"], ["b-"])}
NAMES = ["a-videos", "a-encoders", "a-archivers", "x-audit", "a-photos", "a-other", "b-jobs"]
# The names under which a message for the workers of each name can be sent.
SOURCES = {
    "a-videos": {"a-videos", "a-encoders"},
    "a-encoders": {"a-videos", "a-encoders"},
    "a-archivers": {"a-videos", "a-archivers", "a-photos", "a-other"},
    "x-audit": {"a-videos", "x-audit"},
    "a-photos": {"a-photos", "a-archivers"},
    "a-other": {"a-archivers", "a-other"},
    "b-jobs": {"b-jobs"},
}
# They claim names, and must leave the three groups as they are.
CLAIMS = [
    "ann topic create a-archivers",
    "ann produce a-archivers",
    "ann queue create a-archivers --group a-other",
    "ann queue create a-photos --group a-archivers",
    "ann CreateQueue a-archivers",
    "ann topic restore a-videos",
    "root backup restore --topic spare --as a-archivers --yes",
    "bob queue create x-audit --group b-workers",
    "bob topic create b-jobs --config drave.queue.groups=a-archivers,x-audit",
    "bob queue create b-jobs --group b-workers --dead-letter-topic dlq.a-videos",
    "bob DeleteQueue x-audit",
    "bob topic restore a-videos",
]
REMOVALS = [
    "ann queue remove-group a-videos a-encoders --yes",
    "ann topic set a-videos drave.queue.groups=x-audit",
    "ann DeleteQueue a-archivers",
    "ann queue delete a-archivers --yes",
    "ann topic delete a-videos --yes",
]


class Case:
    def __init__(self, number: int, actions: tuple[str, str]) -> None:
        self.number, self.actions = number, actions

    def own(self, text: str) -> str:
        for name in [*NAMES, "b-workers"]:
            text = text.replace(name, f"{name}{self.number}")
        return text

    def act(self, action: str) -> None:
        """An action may be refused."""
        user, words = self.own(action).split(" ", 1)
        if user == "root":
            with suppress(CalledProcessError):
                drave(words)
        elif words.startswith("CreateQueue"):
            error_of(TENANTS[user].sqs.create_queue, QueueName=words.split()[1])
        elif words.startswith("DeleteQueue"):
            error_of(TENANTS[user].sqs.delete_queue, QueueUrl=words.split()[1])
        else:
            TENANTS[user].attempt(words, "ann a-archivers\n")

    def queue(self, user: str, name: str) -> Queue:
        return Queue(TENANTS[user].sqs, self.own(name))

    def send(self) -> None:
        for user, name in itertools.product(TENANTS, NAMES):
            error_of(self.queue(user, name).send_message, MessageBody=f"{user} {name}")

    def check(self, user: str, name: str, received: list[str]) -> None:
        allowed = {f"{user} {source}" for source in SOURCES[name]}
        assert set(received) <= allowed, f"{user} has received {received} from {name} after {self.actions}"

    def run(self) -> None:
        for group in NAMES[1:4]:
            TENANTS["ann"].drave(self.own(f"queue create a-videos --group {group}"))
        for action in self.actions:
            self.send()
            self.act(action)
        self.send()
        if set(self.actions) <= set(CLAIMS):
            for name in NAMES[1:4]:
                expected = sorted(["ann a-videos", f"ann {name}"] * 3)
                assert bodies(self.queue("ann", name).take(6)) == expected, (name, self.actions)
        for user, name in itertools.product(TENANTS, NAMES):
            with suppress(ClientError):
                self.check(user, name, bodies(self.queue(user, name).poll()))


drave("topic create spare")
drave("backup create")
cases = [Case(number, pair) for number, pair in enumerate(itertools.permutations(CLAIMS + REMOVALS, 2))]
with ThreadPoolExecutor(4) as pool:
    list(pool.map(Case.run, cases))
print("ok")
