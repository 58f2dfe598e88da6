"""demo.py DRAVE PORT [DIRECTORY]: three nodes with sample traffic, a mirror and backups, to look at the console.

Runs until Ctrl-C, uses 30 ports from PORT on, and needs confluent-kafka. The data stays in DIRECTORY, which must be
empty; by default, it is temporary. The console shows that path, and forecasts when its volume will be full.
"""

import contextlib
import itertools
import json
import math
import random
import re
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from confluent_kafka import Consumer, Producer

DRAVE, PORT = sys.argv[1], int(sys.argv[2])
CLIENT = {"bootstrap.servers": f"127.0.0.1:{PORT}"}
SOURCE = f"127.0.0.1:{PORT + 5}"
# Records per second, and options of `drave topic create`.
TOPICS = {
    "orders": (40, "-p 6 -c remote.storage.enable=true"),
    "page-views": (320, "-p 6 -c retention.ms=1d"),
    "payments": (25, "-p 3 -c remote.storage.enable=true"),
    "inventory": (12, "-p 3 -c cleanup.policy=compact"),
    "emails": (4, "-p 1 -c drave.queue.groups=mailers"),
    "emails.later": (1, "-p 1 -c drave.schedule.target=emails"),
    "dlq.emails": (0, "-p 1 -c errors.deadletterqueue.group.enable=true"),
}
# The topic of each group, and the records that it processes per second.
GROUPS = {
    "analytics": ("page-views", 330),
    "billing": ("orders", 500),
    "fraud-detection": ("payments", 21),
    "search-indexer": ("orders", 38),
}


def drave(line):
    return [DRAVE, *line.split(), "--bootstrap", CLIENT["bootstrap.servers"]]


def node(number, folder):
    voters = ",".join(f"{n + 1}@127.0.0.1:{PORT + 10 + n}" for n in range(3))
    settings = f"""process.roles=broker,controller node.id={number + 1} controller.quorum.voters={voters}
        listeners=PLAINTEXT://127.0.0.1:{PORT + number},CONTROLLER://127.0.0.1:{PORT + 10 + number}
        controller.listener.names=CONTROLLER log.dirs={folder}/node{number + 1} default.replication.factor=3
        min.insync.replicas=2 drave.http.listeners=127.0.0.1:{PORT + 20 + number}
        drave.remote.storage.url=file://{folder}/store"""
    return [DRAVE, *(word for setting in settings.split() for word in ("--override", setting))]


def source(folder):
    settings = [f"listeners=PLAINTEXT://{SOURCE}", f"log.dirs={folder}/source", "drave.http.listeners="]
    return [DRAVE, *(f"--override={setting}" for setting in settings)]


def record(topic, number):
    city = random.choice(["Köln", "Lisbon", "Toronto", "São Paulo", "Nairobi"])
    value = {"id": number, "status": random.choice(["placed", "paid", "shipped"]), "city": city}
    value["total"] = round(random.uniform(5, 300), 2)
    headers = {"source": "web-shop", "trace-id": random.randbytes(8).hex()}
    if topic == "emails.later":
        headers["drave.delay.ms"] = f"{random.randint(5, 90)}m"
    return {"key": f"customer-{random.randrange(9000)}", "value": json.dumps(value), "headers": headers}


def traffic():
    producer, numbers, consumers = Producer(CLIENT | {"linger.ms": 100}), itertools.count(100_000), {}
    for group, (topic, _) in GROUPS.items():
        own = {"group.id": group, "client.id": f"{group}-1", "auto.offset.reset": "earliest", "fetch.wait.max.ms": 2000}
        consumers[group] = Consumer(CLIENT | own)
        consumers[group].subscribe([topic])
    for second in itertools.count(0, 3):
        load = 1 + 0.4 * math.sin(second / 200) + 0.15 * math.sin(second / 47)
        for topic, (rate, _) in TOPICS.items():
            for _ in range(round(3 * rate * load)):
                producer.produce(topic, **record(topic, next(numbers)))
        producer.poll(0)
        for group, consumer in consumers.items():
            consumer.consume(3 * GROUPS[group][1], 0)
        time.sleep(3)


signal.signal(signal.SIGTERM, signal.default_int_handler)
with contextlib.suppress(KeyboardInterrupt), contextlib.ExitStack() as stack:
    folder = Path(sys.argv[3] if sys.argv[3:] else stack.enter_context(tempfile.TemporaryDirectory())).resolve()

    def start(command, name):
        log = stack.enter_context(Path(folder, name).open("w"))
        stack.callback(stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log)).kill)

    for number in range(3):
        start(node(number, folder), f"log{number}")
    while not all("ready on" in Path(folder, f"log{number}").read_text() for number in range(3)):
        subprocess.run(drave("ready --wait 60s"), check=True, capture_output=True)
    for topic, (_, options) in TOPICS.items():
        subprocess.run(drave(f"topic create {topic} {options}"), check=True)
    subprocess.run(drave("config set group mailers errors.deadletterqueue.topic.name=dlq.emails"), check=True)
    start(source(folder), "source.log")
    for line in "ready --wait 60s", "topic create invoices -p 3":
        subprocess.run([DRAVE, *line.split(), "--bootstrap", SOURCE], check=True)
    subprocess.run(drave(f"mirror create legacy --from-bootstrap {SOURCE} --yes"), check=True)
    subprocess.run(drave("backup create"), check=True, capture_output=True)
    start(drave("consume emails --share mailers"), "mailers")
    print(re.search(r"console: (http\S+)", Path(folder, "log0").read_text())[1], flush=True)
    traffic()
