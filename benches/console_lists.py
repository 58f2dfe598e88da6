"""console_lists.py BOOTSTRAP LINK: the response times of the console's lists, with 10,000 partitions and 1,000 groups.

Creates them in an empty cluster: each group reads ten topics of ten partitions. LINK is the one in a node's log.
"""

import json
import statistics
import sys
import time
import urllib.request

from confluent_kafka import ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

TOPICS = [f"topic-{number}" for number in range(1000)]
PARTITIONS = range(10)
ROUNDS = 50


def fill(bootstrap: str) -> None:
    admin, producer = AdminClient({"bootstrap.servers": bootstrap}), Producer({"bootstrap.servers": bootstrap})
    for first in range(0, len(TOPICS), 10):
        topics = TOPICS[first : first + 10]
        for created in admin.create_topics([NewTopic(topic, len(PARTITIONS)) for topic in topics]).values():
            created.result()
    for topic in TOPICS:
        for partition in PARTITIONS:
            producer.produce(topic, b"record", partition=partition)
    producer.flush()
    for number in range(1000):
        offsets = [TopicPartition(topic, at, 0) for topic in TOPICS[number % 100 :: 100] for at in PARTITIONS]
        group = f"group-{number}"
        admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(group, offsets)])[group].result()


def measure(link: str) -> None:
    address, key = link.split("/console/#key=")
    browser = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())

    def post(path: str, body: dict[str, str]) -> bytes:
        headers = {"content-type": "application/json", "sec-fetch-site": "same-origin"}
        request = urllib.request.Request(f"{address}/api/v1/{path}", json.dumps(body).encode(), headers)
        return bytes(browser.open(request).read())

    post("session", {"key": key})
    while not all(group["topics"] for group in json.loads(post("activity", {"part": "groups"}))["groups"]):
        time.sleep(1)
    for part in ["topics", "groups", "history"]:
        times = []
        for _ in range(ROUNDS):
            begun = time.perf_counter()
            response = post("activity", {"part": part})
            times.append(1e3 * (time.perf_counter() - begun))
            page = json.loads(response)
            if page["omissions"]:
                sys.exit(" ".join(page["omissions"]))
            # The rounds span the brokers' periodic sampling.
            time.sleep(0.2)
        print(f"{part}: {len(page[part])} rows, median {statistics.median(times):.0f} ms, maximum {max(times):.0f} ms")


if __name__ == "__main__":
    fill(sys.argv[1])
    measure(sys.argv[2])
