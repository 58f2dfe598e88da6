"""Schedules jobs in the topic `later` until FOLDER/stop exists. They arrive in the queue `jobs`, which the share group
`workers` and the consumer group `audit` read. Checks that each job arrives once and not early, that both groups get it,
and that it is not delivered again after its acceptance was confirmed.

FOLDER/CLIENT holds the number of jobs that both groups have got.

usage: scheduled_jobs.py BOOTSTRAP CLIENT FOLDER
"""

import pathlib
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import AcknowledgeType, Consumer, KafkaError, KafkaException, Message, Producer, ShareConsumer
from limits import TIMEOUT

INTERVAL = 0.01
# The longest one outlasts the restart of a node.
DELAYS_MS = (0, 50, 500, 3000)


class Jobs:
    def __init__(self, bootstrap: str) -> None:
        self.settings = {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 200, "log_level": 0}
        self.is_over = threading.Event()
        self.due: list[int] = []
        # The partition and offset of each job in the queue.
        self.audited: dict[int, tuple[int, int]] = {}
        self.accepted: set[int] = set()

    def produce(self, stop: pathlib.Path) -> None:
        def delivered(error: KafkaError | None, _: Message) -> None:
            assert error is None, error

        producer = Producer({**self.settings, "enable.idempotence": True})
        while not stop.exists() and not self.is_over.wait(INTERVAL):
            job = len(self.due)
            self.due.append(int(time.time() * 1000) + DELAYS_MS[job % len(DELAYS_MS)])
            headers = {"drave.deliver.at": str(self.due[job])}
            producer.produce("later", str(job), key=str(job), headers=headers, on_delivery=delivered)
            producer.poll(0)
        assert producer.flush(TIMEOUT) == 0

    def audit(self) -> None:
        own = {"group.id": "audit", "auto.offset.reset": "earliest", "auto.commit.interval.ms": 200}
        consumer = Consumer({**self.settings, **own})
        consumer.subscribe(["jobs"])
        while not self.is_over.is_set():
            record = consumer.poll(0.2)
            if record is not None and not record.error():
                job, place = int(record.value()), (record.partition(), record.offset())
                assert self.audited.setdefault(job, place) == place, f"job {job} is in the queue twice"
                assert time.time() * 1000 >= self.due[job], f"job {job} is early"
        consumer.close()

    def work(self) -> None:
        consumer = ShareConsumer({**self.settings, "group.id": "workers", "share.acknowledgement.mode": "explicit"})
        consumer.subscribe(["jobs"])
        confirmed: set[int] = set()
        while not self.is_over.is_set():
            try:
                accepted = set()
                for record in (record for record in consumer.poll(0.2) if not record.error()):
                    job = int(record.value())
                    assert job not in confirmed, f"job {job} is delivered after its acceptance"
                    if job % 10 == 3 and record.delivery_count() == 1:
                        consumer.acknowledge(record, AcknowledgeType.RELEASE)
                    else:
                        consumer.acknowledge(record, AcknowledgeType.ACCEPT)
                        accepted.add(job)
                self.accepted |= accepted
                if not any(consumer.commit_sync().values()):
                    confirmed |= accepted
            except KafkaException as error:
                print(error, flush=True)
        consumer.close()

    def finished(self) -> int:
        return min(len(self.audited), len(self.accepted))


def main(bootstrap: str, client: str, folder: pathlib.Path) -> None:
    jobs = Jobs(bootstrap)
    with ThreadPoolExecutor(3) as pool:
        producer = pool.submit(jobs.produce, folder / "stop")
        threads = [producer, pool.submit(jobs.audit), pool.submit(jobs.work)]
        deadline = time.monotonic() + TIMEOUT
        while time.monotonic() < deadline and not any(thread.done() and thread.exception() for thread in threads):
            if not producer.done():
                deadline = time.monotonic() + TIMEOUT
            elif jobs.finished() == len(jobs.due):
                break
            (folder / "new").write_text(str(jobs.finished()))
            (folder / "new").rename(folder / client)
            time.sleep(0.1)
        jobs.is_over.set()
    for thread in threads:
        thread.result()
    for group, got in (("audit", jobs.audited), ("workers", jobs.accepted)):
        missing = [job for job in range(len(jobs.due)) if job not in got]
        assert not missing, f"{group} lacks the jobs {missing}"
    print(f"{len(jobs.due)} jobs\nok")


main(sys.argv[1], sys.argv[2], pathlib.Path(sys.argv[3]))
