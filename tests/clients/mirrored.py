"""Writes to the topics of a mirror's source until SIGTERM: every codec, transactions, and keys with tombstones.

usage: mirrored.py BOOTSTRAP
"""

import itertools
import signal
import sys

import confluent_kafka
from limits import TIMEOUT

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]

stopped = []
signal.signal(signal.SIGTERM, lambda *_: stopped.append(True))

common = {"bootstrap.servers": sys.argv[1], "enable.idempotence": True, "linger.ms": 20, "log_level": 0}
plain = [confluent_kafka.Producer({**common, "compression.type": codec}) for codec in CODECS]
transactional = confluent_kafka.Producer({**common, "transactional.id": "payments"})
transactional.init_transactions(TIMEOUT)
numbers = itertools.count()
for turn in itertools.takewhile(lambda _: not stopped, itertools.count()):
    producer = plain[turn % len(plain)]
    transactional.begin_transaction()
    for number in itertools.islice(numbers, 10):
        producer.produce("orders", str(number), "k" * 100, turn % 3, headers={"turn": str(turn)})
        producer.produce("deleted", str(number))
        producer.produce("compacted", None if number % 7 == 0 else str(number), str(number % 50))
        producer.produce("words", "word", str(number % 7))
        transactional.produce("payments", str(number), partition=number % 3)
    assert producer.flush(TIMEOUT) == 0
    transactional.flush(TIMEOUT)
    try:
        (transactional.commit_transaction if turn % 3 else transactional.abort_transaction)(TIMEOUT)
    except confluent_kafka.KafkaException:
        transactional.abort_transaction(TIMEOUT)
    transactional.poll(0.05)
print(next(numbers))
