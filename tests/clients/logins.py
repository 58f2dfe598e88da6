"""Each client logs in with each mechanism, the right password and a wrong one.

usage: logins.py BOOTSTRAP LOGIN [revoked]    `revoked`: no client can log in with SCRAM

A login with a token is for OAUTHBEARER, and has a wrong token too. One with a delegation token is for Java, which alone knows them.
"""

import asyncio
import json
import logging
import os
import pathlib
import subprocess
import sys

import aiokafka
import confluent_kafka
import kafka
import security
from clients import TIMEOUT, check, until
from confluent_kafka.admin import AdminClient

TOPIC = "logins"


def confluent(bootstrap, login):
    refused = []

    def failed(error):
        refused.append(error.code() == confluent_kafka.KafkaError._AUTHENTICATION)

    def is_refused():
        admin.poll(0.1)
        return any(refused)

    admin = AdminClient({"bootstrap.servers": bootstrap, "error_cb": failed} | security.librdkafka(login))
    try:
        return TOPIC in admin.list_topics(timeout=3 if login.get("is_wrong") else TIMEOUT).topics
    except confluent_kafka.KafkaException:
        until("confluent-kafka reports the failed login", is_refused)
        return False


def kafka_python(bootstrap, login):
    # It repeats a login that has failed.
    limit = 5 if login.get("is_wrong") else TIMEOUT
    try:
        consumer = kafka.KafkaConsumer(
            bootstrap_servers=bootstrap, bootstrap_timeout_ms=limit * 1000, **security.kafka_python(login)
        )
    except kafka.errors.KafkaError:
        return False
    found = TOPIC in consumer.topics()
    consumer.close()
    return found


async def aio(bootstrap, login):
    consumer = aiokafka.AIOKafkaConsumer(bootstrap_servers=bootstrap, **security.aiokafka(login))
    try:
        await consumer.start()
        return TOPIC in await consumer.topics()
    except aiokafka.errors.KafkaError:
        return False
    finally:
        await consumer.stop()


def kcat(bootstrap, login):
    options = [f"-X{key}={value}" for key, value in security.librdkafka(login).items()]
    limit = 5 if login.get("is_wrong") else TIMEOUT // 2
    command = ["kcat", "-L", "-J", "-m", str(limit), "-b", bootstrap, *options]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    return done.returncode == 0 and TOPIC in done.stdout


def java(bootstrap, login):
    check(os.environ.get("DRAVE_KAFKA_HOME"), "this test needs Apache Kafka: set DRAVE_KAFKA_HOME")
    home = pathlib.Path(os.environ["DRAVE_KAFKA_HOME"])
    config = "".join(f"{key}={value}\n" for key, value in security.java(login).items())
    command = [
        home / "bin/kafka-topics.sh",
        "--bootstrap-server",
        bootstrap,
        "--list",
        "--command-config",
        "/dev/stdin",
    ]
    # Java reads tokens only from places that are permitted explicitly.
    place = config.partition("token.endpoint.url=")[2].strip()
    options = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={place}" if place else ""
    done = subprocess.run(
        command,
        input=config,
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
        check=False,
        env=os.environ | {"KAFKA_OPTS": f"-XX:TieredStopAtLevel=1 {options}"},
    )
    if done.returncode != 0:
        check("SaslAuthenticationException" in done.stdout + done.stderr, done.stderr)
    return TOPIC in done.stdout


def main(bootstrap, login, revoked=None):
    login = json.loads(login)
    logging.disable()
    if revoked:
        for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"]:
            one = login | {"mechanism": mechanism}
            check(not asyncio.run(aio(bootstrap, one)), f"a removed user logs in with {mechanism}")
        print("ok")
        return
    all_clients = {
        "confluent-kafka": confluent,
        "kafka-python": kafka_python,
        "aiokafka": lambda *given: asyncio.run(aio(*given)),
    }
    mechanisms, wrong = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"], {"password": "wrong", "is_wrong": True}
    if login.get("is_delegation_token"):
        all_clients, mechanisms = {}, mechanisms[1:]
    if "token" in login:
        mechanisms, wrong = ["OAUTHBEARER"], {"token": login["wrong"], "is_wrong": True}
    elif all_clients:
        all_clients["kcat"] = kcat
    all_clients["java"] = java
    for mechanism in mechanisms:
        for name, can_log_in in all_clients.items():
            one = login | {"mechanism": mechanism}
            check(can_log_in(bootstrap, one), f"{name} cannot log in with {mechanism}")
            check(not can_log_in(bootstrap, one | wrong), f"{name} logs in with {mechanism} wrongly")
    print("ok")


main(*sys.argv[1:])
