"""Installs the release again on its volumes, with TLS, users, an external listener, object storage, schemas and SQS."""

import json
import os
import secrets
import ssl
from typing import Any

from processes import certificate, free_ports, refused, run, serve, until
from release import Release

SERVICE = "drave.default.svc.cluster.local"
PASSWORD = 'a "quoted" $password, with \' and \\'
ACLS = [{"operations": ["read"], "topic": "ord", "group": "o'r", "transactionalId": "shop", "prefix": True}]
USERS = [
    {"name": "admin", "password": "first", "superUser": True},
    {"name": "shop", "existingSecret": "shop", "acls": ACLS},
]


def create_secret(release: Release, name: str, data: dict[str, str]) -> None:
    release.api.request("POST", "/api/v1/namespaces/default/secrets", {"metadata": {"name": name}, "stringData": data})


def start_object_store(release: Release) -> dict[str, Any]:
    servers = os.environ["DRAVE_S3_SERVERS"]
    address = f"{release.runner.gateway}:{free_ports(1)[0]}"
    folder, key = release.api.folder / "store", secrets.token_hex(16)
    (folder / "bucket").mkdir(parents=True)
    variables = ["MINIO_ROOT_USER=drave", f"MINIO_ROOT_PASSWORD={key}", "MINIO_UPDATE=off", "MINIO_BROWSER=off"]
    command = [f"{servers}/minio", "server", f"--address={address}", f"--certs-dir={folder}-certificates", str(folder)]
    serve(release.api.cleanup, folder.with_suffix(".log"), "env", *variables, *command)
    create_secret(release, "store", {"AWS_ACCESS_KEY_ID": "drave", "AWS_SECRET_ACCESS_KEY": key})
    options = {"endpoint": f"http://{address}", "allow_http": True, "region": "us-east-1"}
    return {"url": "s3://bucket", "options": options, "existingSecret": "store"}


def issue_certificate(release: Release) -> dict[str, str]:
    names = f"DNS:*.drave-nodes.default.svc.cluster.local,DNS:{SERVICE},IP:127.0.0.1"
    public, key = certificate(release.api.folder / "brokers", names, ca=release.api.folder / "ca")
    return {"tls.crt": public.read_text(), "tls.key": key.read_text()}


def reinstall_with_tls(release: Release) -> None:
    ca, _ = certificate(release.api.folder / "ca", "DNS:ca")
    create_secret(release, "tls", issue_certificate(release) | {"ca.crt": ca.read_text()})
    create_secret(release, "sqs", {"key": secrets.token_hex()})
    create_secret(release, "shop", {"password": PASSWORD})
    secure = {"tls": {"existingSecret": "tls"}, "auth": {"enabled": True, "users": USERS}}
    refused("cannot change PLAINTEXT", release.apply, secure)
    store = start_object_store(release)
    release.uninstall()
    assert not release.pods()
    external = {"enabled": True, "type": "NodePort", "firstNodePort": free_ports(4)[0]}
    endpoints = {"schemaRegistry": {"enabled": True}, "sqs": {"enabled": True, "existingSecret": "sqs"}}
    release.apply({**secure, **endpoints, "external": external, "objectStorage": store}, "--wait")
    release.check_records()


def from_outside(release: Release, user: str, password: str, line: str) -> str:
    login = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{user}"'
    settings = {
        "bootstrap.servers": f"127.0.0.1:{release.values['external']['firstNodePort']}",
        "security.protocol": "SASL_SSL",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": release.api.folder / "ca.crt",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.jaas.config": f"{login} password={json.dumps(password)};".replace("\\", "\\\\"),
    }
    file = release.api.folder / "client.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return run(release.api.folder / "drave", *line.split(), "--command-config", file)


def connect_from_outside(release: Release) -> None:
    records = from_outside(release, "shop", PASSWORD, "consume orders --from start --exit")
    assert sorted(records.split()) == sorted(release.records)
    refused("AUTHORIZATION_FAILED", from_outside, release, "shop", PASSWORD, "topic create other")
    refused("invalid credentials", from_outside, release, "shop", "wrong", "topic list")
    from_outside(release, "admin", "first", "topic create other")


def register_a_schema(release: Release) -> None:
    file = release.api.folder / "order.avsc"
    file.write_text('"string"')
    from_outside(release, "admin", "first", f"schema add orders-value {file}")
    assert "string" in from_outside(release, "shop", PASSWORD, "schema show orders-value")
    assert "8081" in run("kubectl", "get", "service/drave")


def send_an_sqs_message(release: Release) -> None:
    (port,) = (
        it["port"] for it in release.api.get("default", "services/drave")["spec"]["ports"] if it["name"] == "sqs"
    )

    def call(pod: str, secret: str, action: str, **body: object) -> str:
        target = [f"https://{SERVICE}:{port}", "--resolve", f"{SERVICE}:{port}:{release.addresses()[pod]}"]
        login = ["--aws-sigv4", "aws:amz:us-east-1:sqs", "--user", f"admin:{secret}"]
        headers = ["-H", "Content-Type: application/x-amz-json-1.0", "-H", f"X-Amz-Target: AmazonSQS.{action}"]
        options = ["--fail", "--noproxy", "*", "--cacert", f"{release.api.folder}/ca.crt", "--data", json.dumps(body)]
        return run("curl", *target, *login, *headers, *options)

    secret = release.drave("user sqs-secret admin").split()[-1]
    refused("403", call, "drave-0", "wrong", "ListQueues")
    call("drave-0", secret, "CreateQueue", QueueName="mails")
    call("drave-0", secret, "SendMessage", QueueUrl="mails", MessageBody="hello")
    until("the message arrives", lambda: "hello" in call("drave-2", secret, "ReceiveMessage", QueueUrl="mails"))


def renew_the_certificate(release: Release) -> None:
    before, renewed = release.pods(), issue_certificate(release)
    release.api.request("PATCH", "/api/v1/namespaces/default/secrets/tls", {"stringData": renewed})
    listeners = [
        (address, port) for address in release.addresses().values() for port in (9091, 9092, 9093, 9094, 8081, 9324)
    ]
    until("all listeners serve it", lambda: set(map(ssl.get_server_certificate, listeners)) == {renewed["tls.crt"]})
    assert release.pods() == before and all(release.runner.workers[uid].starts == 1 for uid in before.values())
    from_outside(release, "admin", "first", "ready --nodes 3 --in-sync --wait 2m")


def add_a_broker_and_change_a_password(release: Release) -> None:
    before = release.pods()
    users = [{"name": "admin", "password": "second", "superUser": True}, USERS[1]]
    release.apply({"replicas": 4, "auth": {"enabled": True, "users": users}}, "--wait")
    from_outside(release, "admin", "second", "ready --nodes 4 --in-sync --wait 2m")
    address = f"127.0.0.1:{release.values['external']['firstNodePort'] + 3}"
    assert address in from_outside(release, "admin", "second", "node list")
    assert release.pods()["drave-2"] == before["drave-2"]


def back_up_to_the_object_store(release: Release) -> None:
    release.drave("topic set orders remote.storage.enable=true")
    until("a backup exists", lambda: release.drave("backup create") is not None)
    assert any((release.api.folder / "store/bucket").iterdir())


def replace_the_volume_of_a_voter(release: Release) -> None:
    before = release.pods()["drave-2"]
    run("kubectl", "delete", "pvc/data-drave-2", "pod/drave-2")
    until("the new pod serves", lambda: "ready on" in release.log("drave-2"))
    assert "may be out of sync" not in release.runner.workers[before].log.read_text()
    release.check_records()


def uninstall_and_refuse_an_early_install(release: Release) -> None:
    run("kubectl", "patch", "pod/drave-2", '--patch={"metadata": {"finalizers": ["example.com/slow"]}}')
    run("helm", "uninstall", "drave")
    refused("drave-2 of the previous release is still stopping", release.apply, {})
    run("kubectl", "patch", "pod/drave-2", '--patch={"metadata": {"finalizers": null}}')
    until("the pods are gone", lambda: not release.pods())


STEPS = [
    reinstall_with_tls,
    connect_from_outside,
    register_a_schema,
    renew_the_certificate,
    add_a_broker_and_change_a_password,
    back_up_to_the_object_store,
    replace_the_volume_of_a_voter,
    send_an_sqs_message,
    uninstall_and_refuse_an_early_install,
]
