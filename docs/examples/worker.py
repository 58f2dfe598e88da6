from confluent_kafka import AcknowledgeType, ShareConsumer

SETTINGS = {
    "bootstrap.servers": "localhost:9092",
    "group.id": "workers",
    "share.acknowledgement.mode": "explicit",
    "max.poll.records": 10,
    "max.poll.interval.ms": 1_800_000,  # As long as the queue's lock.
}


def work(path):
    try:
        with open(path, "rb") as file:
            print(path, len(file.read()))
        return AcknowledgeType.ACCEPT
    except FileNotFoundError:
        return AcknowledgeType.RELEASE  # The file may come later.
    except OSError:
        return AcknowledgeType.REJECT


with ShareConsumer(SETTINGS) as consumer:
    consumer.subscribe(["jobs"])
    while True:
        for job in consumer.poll(1.0):
            if job.error():
                print(job.error())
            else:
                consumer.acknowledge(job, work(job.value().decode()))
