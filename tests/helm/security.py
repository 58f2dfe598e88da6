"""Installs a release again on its volumes, with TLS, users, an external listener, object storage, schemas and SQS."""

import json
import os
import secrets
import ssl
from typing import Any

import kubectl
from cluster.node import ADDRESS
from processes import refused, run, serve, until
from release import Release

FIRST_NODE_PORT = 30092
PASSWORD = 'a "quoted" $password, with \' and \\'
ACLS = [{"operations": ["read"], "topic": "ord", "group": "o'r", "transactionalId": "shop", "prefix": True}]
USERS = [
    {"name": "admin", "password": "first", "superUser": True},
    {"name": "shop", "existingSecret": "shop", "acls": ACLS},
]


def start_object_store(release: Release) -> dict[str, Any]:
    servers = os.environ["DRAVE_S3_SERVERS"]
    address = f"{ADDRESS}:9000"
    folder, key = release.folder / "store", secrets.token_hex(16)
    (folder / "bucket").mkdir(parents=True)
    variables = ["MINIO_ROOT_USER=drave", f"MINIO_ROOT_PASSWORD={key}", "MINIO_UPDATE=off", "MINIO_BROWSER=off"]
    command = [f"{servers}/minio", "server", f"--address={address}", f"--certs-dir={folder}-certificates", str(folder)]
    serve(release.cleanup, folder.with_suffix(".log"), "env", *variables, *command)
    kubectl.create_secret("store", {"AWS_ACCESS_KEY_ID": "drave", "AWS_SECRET_ACCESS_KEY": key})
    options = {"endpoint": f"http://{address}", "allow_http": True, "region": "us-east-1"}
    return {"url": "s3://bucket", "options": options, "existingSecret": "store"}


def install_without_tls(release: Release) -> None:
    release.install({"minReadySeconds": 0})
    release.check_records()


def reinstall_with_tls(release: Release) -> None:
    kubectl.create_secret("sqs", {"key": secrets.token_hex()})
    kubectl.create_secret("shop", {"password": PASSWORD})
    secure = release.create_tls_secret(ADDRESS) | {"auth": {"enabled": True, "users": USERS}}
    refused("cannot change PLAINTEXT", release.apply, secure)
    store = start_object_store(release)
    release.uninstall()
    assert not release.pods()
    external = {"enabled": True, "type": "NodePort"}
    endpoints = {"schemaRegistry": {"enabled": True}, "sqs": {"enabled": True, "existingSecret": "sqs"}}
    release.apply({**secure, **endpoints, "external": external, "objectStorage": store}, "--wait")
    release.check_records()


def from_outside(release: Release, user: str, password: str, line: str) -> str:
    login = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{user}"'
    settings = {
        "bootstrap.servers": f"{ADDRESS}:{FIRST_NODE_PORT}",
        "security.protocol": "SASL_SSL",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": release.folder / "ca.crt",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.jaas.config": f"{login} password={json.dumps(password)};".replace("\\", "\\\\"),
    }
    file = release.folder / "client.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return run(release.current.binary, *line.split(), "--command-config", file)


def connect_from_outside(release: Release) -> None:
    records = from_outside(release, "shop", PASSWORD, "consume orders --from start --exit")
    assert sorted(records.split()) == sorted(release.records)
    refused("AUTHORIZATION_FAILED", from_outside, release, "shop", PASSWORD, "topic create other")
    refused("invalid credentials", from_outside, release, "shop", "wrong", "topic list")
    from_outside(release, "admin", "first", "topic create other")


def register_a_schema(release: Release) -> None:
    file = release.folder / "order.avsc"
    file.write_text('"string"')
    from_outside(release, "admin", "first", f"schema add orders-value {file}")
    assert "string" in from_outside(release, "shop", PASSWORD, "schema show orders-value")
    assert "8081" in run("kubectl", "get", "service/drave")


def send_an_sqs_message(release: Release) -> None:
    (port,) = (it["port"] for it in kubectl.get("service/drave")["spec"]["ports"] if it["name"] == "sqs")

    def call(pod: str, secret: str, action: str, **body: object) -> str:
        target = [
            f"https://{release.service}:{port}",
            "--resolve",
            f"{release.service}:{port}:{release.addresses()[pod]}",
        ]
        login = ["--aws-sigv4", "aws:amz:us-east-1:sqs", "--user", f"admin:{secret}"]
        headers = ["-H", "Content-Type: application/x-amz-json-1.0", "-H", f"X-Amz-Target: AmazonSQS.{action}"]
        options = ["--fail", "--noproxy", "*", "--cacert", f"{release.folder}/ca.crt", "--data", json.dumps(body)]
        return run("curl", *target, *login, *headers, *options)

    secret = release.drave("user sqs-secret admin").split()[-1]
    refused("403", call, "drave-0", "wrong", "ListQueues")
    call("drave-0", secret, "CreateQueue", QueueName="mails")
    call("drave-0", secret, "SendMessage", QueueUrl="mails", MessageBody="hello")
    until("the message arrives", lambda: "hello" in call("drave-2", secret, "ReceiveMessage", QueueUrl="mails"))


def renew_the_certificate(release: Release) -> None:
    before, renewed = release.pods(), release.issue_certificate(ADDRESS)
    run("kubectl", "patch", "secret/tls", "--patch-file=/dev/stdin", stdin=json.dumps({"stringData": renewed}))
    listeners = [
        (address, port) for address in release.addresses().values() for port in (9091, 9092, 9093, 9094, 8081, 9324)
    ]
    until("all listeners serve it", lambda: set(map(ssl.get_server_certificate, listeners)) == {renewed["tls.crt"]})
    assert release.pods() == before and not any(map(kubectl.restarts, before))
    from_outside(release, "admin", "first", "ready --nodes 3 --in-sync --wait 2m")


def add_a_broker_and_change_a_password(release: Release) -> None:
    before = release.pods()
    users = [{"name": "admin", "password": "second", "superUser": True}, USERS[1]]
    release.apply({"replicas": 4, "auth": {"enabled": True, "users": users}}, "--wait")
    from_outside(release, "admin", "second", "ready --nodes 4 --in-sync --wait 2m")
    address = f"{ADDRESS}:{FIRST_NODE_PORT + 3}"
    assert address in from_outside(release, "admin", "second", "node list")
    assert release.pods()["drave-2"] == before["drave-2"]


def back_up_to_the_object_store(release: Release) -> None:
    release.drave("topic set orders remote.storage.enable=true")
    until("a backup exists", lambda: release.drave("backup create") is not None)
    assert any((release.folder / "store/bucket").iterdir())


def replace_the_volume_of_a_voter(release: Release) -> None:
    claim, log = kubectl.get("pvc/data-drave-2"), release.follow_logs("drave-2")
    run("kubectl", "delete", "pvc/data-drave-2", "pod/drave-2")
    assert "may be out of sync" not in log()
    until("the new pod serves", lambda: "ready on" in release.log("drave-2"))
    assert kubectl.get("pvc/data-drave-2")["spec"]["volumeName"] != claim["spec"]["volumeName"]
    release.check_records()


def refuse_to_install_while_pods_stop(release: Release) -> None:
    run("kubectl", "patch", "pod/drave-2", '--patch={"metadata": {"finalizers": ["example.com/slow"]}}')
    run("helm", "uninstall", "drave")
    refused("drave-2 of the previous release is still stopping", release.apply, {})
    run("kubectl", "patch", "pod/drave-2", '--patch={"metadata": {"finalizers": null}}')
    until("the pods are gone", lambda: not release.pods())
    release.apply({}, "--wait")
    release.check_records()


STEPS = [
    install_without_tls,
    reinstall_with_tls,
    connect_from_outside,
    register_a_schema,
    renew_the_certificate,
    add_a_broker_and_change_a_password,
    back_up_to_the_object_store,
    replace_the_volume_of_a_voter,
    send_an_sqs_message,
    refuse_to_install_while_pods_stop,
]
