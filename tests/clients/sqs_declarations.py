"""Declares queues with a size limit, tags and a dead-letter queue, and moves failed messages, through all nodes.

usage: sqs_declarations.py URLS
"""

from concurrent.futures import ThreadPoolExecutor

from sqs_support import (
    Queue,
    RoundRobin,
    arn_of,
    bodies,
    catch_up,
    create,
    drave,
    entries,
    last_move,
    receipts,
    receive_count,
    redrive_policy,
    refused,
    until,
)

ATTRIBUTES = {f"n{nth}": {"DataType": "Number", "StringValue": str(nth)} for nth in range(10)}

sqs = RoundRobin()


def topics() -> set[str]:
    catch_up(sqs)
    return {line.split()[0] for line in drave("topic list").splitlines()}


def size() -> None:
    queue = create(sqs, "small", MaximumMessageSize="1024", FifoQueue="false", SqsManagedSseEnabled="false", Policy="")
    assert queue.attributes("MaximumMessageSize") == {"MaximumMessageSize": "1024"}
    refused("InvalidParameterValue", queue.send_message, MessageBody="x" * 1025)
    sent = queue.send_message_batch(Entries=entries("x" * 1024, "x" * 1025, "x" * 1024))
    assert [it["Id"] for it in sent["Failed"]] == ["1"]
    queue.set_queue_attributes(Attributes={"MaximumMessageSize": "1048576"})
    catch_up(sqs)
    queue.send_message(MessageBody="x" * 1025)
    queue.delete_queue()
    assert topics() == set(), "an empty dead-letter topic goes with its queue"


def tags() -> None:
    queue = Queue(sqs, sqs.create_queue(QueueName="tagged", tags={"team": "a, b=c", "empty": ""})["QueueUrl"])
    refused("QueueNameExists", sqs.create_queue, QueueName="tagged", tags={"team": "other"})
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda nth: queue.tag_queue(Tags={str(nth): "old"}), range(6)))
    queue.tag_queue(Tags={"0": "new", "1": "old"})
    queue.untag_queue(TagKeys=["2", "3", "4", "unknown"])
    refused("InvalidParameterValue", queue.tag_queue, Tags={f"key{nth}": "" for nth in range(46)})
    assert queue.list_queue_tags()["Tags"] == {"team": "a, b=c", "empty": "", "0": "new", "1": "old", "5": "old"}
    queue.delete_queue()


def fail(queue: Queue, count: int, receives: int) -> None:
    for nth in range(1, receives + 1):
        messages = queue.take(count)
        assert {receive_count(it) for it in messages} == {nth}
        queue.change_message_visibility_batch(Entries=receipts(messages, VisibilityTimeout=0))


def policies(failed: Queue) -> tuple[Queue, Queue]:
    refused("InvalidAttributeValue", create, sqs, "jobs", RedrivePolicy=redrive_policy("missing", 1))
    jobs, mails = create(sqs, "jobs", RedrivePolicy=redrive_policy("failed", 1)), create(sqs, "mails")
    refused("QueueNameExists", create, sqs, "jobs", RedrivePolicy=redrive_policy("failed", 2))
    mails.set_queue_attributes(Attributes={"RedrivePolicy": redrive_policy("failed", 30)})
    for circle in ("failed", "jobs"):
        attributes = {"RedrivePolicy": redrive_policy(circle, 1)}
        assert "circle" in refused("InvalidAttributeValue", failed.set_queue_attributes, Attributes=attributes)
    catch_up(sqs)
    assert mails.attributes("All")["RedrivePolicy"] == redrive_policy("failed", 30)
    urls = failed.list_dead_letter_source_queues()["queueUrls"]
    assert [url.rpartition("/")[2] for url in urls] == ["jobs", "mails"]
    assert jobs.list_dead_letter_source_queues()["queueUrls"] == []
    assert "RedrivePolicy" in refused("UnsupportedOperation", failed.delete_queue)
    return jobs, mails


def interrupted_creation() -> None:
    """The group has its policy before the topic exists. A concurrent CreateQueue finds the same state."""
    policy = redrive_policy("failed", 3)
    create(sqs, "halfway", RedrivePolicy=policy)
    drave("topic delete delay.sqs.halfway halfway --yes")
    catch_up(sqs)
    create(sqs, "halfway", RedrivePolicy=policy).delete_queue()


def creation_during_deletion() -> None:
    """The DeleteQueue of the previous queue has removed the group of the new one."""
    drave("topic create reborn -p 1 -c drave.queue.groups=reborn -c max.message.bytes=1114112")
    catch_up(sqs)
    create(sqs, "reborn").delete_queue()


def dead_letters(jobs: Queue, mails: Queue, failed: Queue) -> None:
    sent = jobs.send_message(MessageBody="job", MessageAttributes=ATTRIBUTES)
    mails.send_message(MessageBody="mail")
    fail(jobs, 1, 1)
    fail(mails, 1, 30)
    job, _ = letters = failed.take(2)
    assert (job["MessageId"], job["MessageAttributes"]) == (sent["MessageId"], ATTRIBUTES)
    assert job["MD5OfMessageAttributes"] == sent["MD5OfMessageAttributes"]
    assert job["Attributes"]["DeadLetterQueueSourceArn"] == arn_of("jobs")
    failed.change_message_visibility_batch(Entries=receipts(letters, VisibilityTimeout=0))
    failed.await_counts(2, 0, 0)

    sqs.start_message_move_task(SourceArn=arn_of("failed"))
    assert last_move(sqs, "failed", "COMPLETED")["ApproximateNumberOfMessagesMoved"] == 2
    [job], [mail] = jobs.take(1), mails.take(1)
    assert (job["MessageAttributes"], mail["Body"], receive_count(mail)) == (ATTRIBUTES, "mail", 1)
    jobs.delete(job)
    mails.delete(mail)
    failed.await_counts(0, 0, 0)


def move_tasks(mails: Queue, failed: Queue) -> None:
    texts = [f"{nth:03}" for nth in range(200)]
    for first in range(0, len(texts), 10):
        failed.send_message_batch(Entries=entries(*texts[first : first + 10]))
    failed.await_counts(len(texts), 0, 0)
    start, source = sqs.start_message_move_task, {"SourceArn": arn_of("failed")}
    refused("ResourceNotFoundException", start, SourceArn=arn_of("missing"))
    start(**source)
    assert "DestinationArn" in last_move(sqs, "failed", "FAILED")["FailureReason"], "these messages have no source"

    handle = start(**source, DestinationArn=arn_of("mails"), MaxNumberOfMessagesPerSecond=1)["TaskHandle"]
    assert last_move(sqs, "failed", "RUNNING")["TaskHandle"] == handle
    refused("UnsupportedOperation", sqs.start_message_move_task, **source)
    sqs.cancel_message_move_task(TaskHandle=handle)
    moved = last_move(sqs, "failed", "CANCELLED")["ApproximateNumberOfMessagesMoved"]
    refused("ResourceNotFoundException", sqs.cancel_message_move_task, TaskHandle=handle)

    sqs.start_message_move_task(**source, DestinationArn=arn_of("mails"))
    assert last_move(sqs, "failed", "COMPLETED")["ApproximateNumberOfMessagesMoved"] == len(texts) - moved
    assert bodies(mails.take(len(texts))) == texts
    assert len(sqs.list_message_move_tasks(**source, MaxResults=10)["Results"]) == 4


def workers(mails: Queue) -> None:
    for node in sqs.nodes:
        Queue(node, mails.url).poll()
    until("the count of the workers", lambda: "mails\tmails\t3\t" in drave("queue list"))
    assert "3 workers (3 through SQS), 30 attempts" in drave("queue show mails")


def removal(jobs: Queue, mails: Queue, failed: Queue) -> None:
    jobs.set_queue_attributes(Attributes={"RedrivePolicy": ""})
    assert "dlq.sqs.jobs" in topics() and "RedrivePolicy" not in jobs.attributes("All")
    jobs.send_message(MessageBody="stubborn")
    fail(jobs, 1, 3)
    for queue in (jobs, mails, failed):
        queue.delete_queue()
    assert topics() == set()


def main() -> None:
    size()
    tags()
    failed = create(sqs, "failed")
    interrupted_creation()
    creation_during_deletion()
    jobs, mails = policies(failed)
    dead_letters(jobs, mails, failed)
    move_tasks(mails, failed)
    workers(mails)
    removal(jobs, mails, failed)
    print("ok")


main()
