"""Writes each order and its job in one transaction, until it is stopped.

usage: shop.py BOOTSTRAP
"""

import itertools
import sys
import time
from contextlib import suppress

from confluent_kafka import KafkaException, Producer

numbers = itertools.count()
while True:
    # A new instance ends the transaction of one that has failed.
    with suppress(KafkaException):
        shop = Producer({"bootstrap.servers": sys.argv[1], "transactional.id": "shop", "linger.ms": 0, "log_level": 0})
        shop.init_transactions(20)
        for number in numbers:
            shop.begin_transaction()
            for topic in ("orders", "jobs"):
                shop.produce(topic, str(number), str(number))
            shop.commit_transaction(20)
            time.sleep(0.02)
