"""A team with ACLs on the prefix `shop-` runs Celery, before and after the creator of its queue has lost all rights.

usage: sqs_team.py URL
"""

import os
import subprocess
import sys
from pathlib import Path

from sqs_support import URLS, Queue, bodies, drave, until, values_in
from sqs_tenant import HOME, Tenant

ann, app = (Tenant(name, ["shop-"], ["shop-"]) for name in ("ann", "app"))
os.environ.update(DRAVE_SQS_URL=URLS[0], DRAVE_TEST_USER="app", DRAVE_TEST_SECRET=app.secret, DRAVE_TEST_PREFIX="shop-")


def run_celery(turn: str) -> None:
    import sqs_celery

    results = {kind: HOME / f"{turn}-{kind}" for kind in ("plain", "retried", "delayed")}
    for kind, result in results.items():
        sqs_celery.submit(kind, str(result))
    until(f"the tasks {turn}", lambda: all(result.exists() for result in results.values()))


def fail_and_redrive(turn: str) -> None:
    mails = Queue(app.sqs, "shop-mails")
    mails.send_message(MessageBody=turn, DelaySeconds=1)
    for _ in range(2):
        mails.hide(mails.take(1)[0], 0)
    until("the dead letter", lambda: mails.poll() or turn in values_in("dlq.shop-mails"))
    assert turn in app.drave("group dead-letters shop-mailers")
    app.drave("group redrive shop-mailers")
    mails.send_message(MessageBody="healthy")
    messages = mails.take(2)
    assert bodies(messages) == [turn, "healthy"], messages
    for message in messages:
        mails.delete(message)


ann.sqs.create_queue(QueueName="shop-jobs")
ann.drave("queue create shop-mails --group shop-mailers --attempts 2")
ann.sqs.send_message(QueueUrl="shop-mails", MessageBody="ann's", DelaySeconds=900)
assert app.attempt("produce dlq.shop-mails", "forged\n").returncode != 0
command = [sys.executable, "-m", "celery", "--app", "sqs_celery", "worker", "--concurrency", "1"]
with subprocess.Popen(command, cwd=Path(__file__).parent, stdout=sys.stderr) as worker:
    try:
        run_celery("before")
        fail_and_redrive("before")
        for resource in ann.resources:
            drave(f"acl delete User:ann --operation all {resource}")
        run_celery("after")
        fail_and_redrive("after")
    finally:
        worker.terminate()
assert "User:ann" not in drave("status")

app.drave("queue delete shop-jobs --yes")
assert "shop-jobs" not in drave("topic list") + drave("group list")
app.drave("topic restore shop-jobs")
assert {"shop-jobs", "delay.sqs.shop-jobs", "dlq.sqs.shop-jobs"} <= set(drave("topic list").split())

# A schedule that is no part of a queue still depends on its creator, and the deletion of the ACL says so.
app.drave("topic create shop-later --config drave.schedule.target=shop-mails")
revocation = [HOME / "drave", "acl", "delete", "User:app", "--operation", "all", "--topic", "shop-", "--prefix"]
assert "schedule shop-later stops" in subprocess.run(revocation, capture_output=True, text=True, check=True).stderr
print("ok")
