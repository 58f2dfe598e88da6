"""Logs in with Kerberos, and prints the topics that each login sees. Runs in the directory of the test's KDC.

kerberos_logins.py SASL_PLAINTEXT_ADDRESS SASL_SSL_ADDRESS CA_FILE KEY_FILE
"""

import json
import os
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import gssapi
from kafka import KafkaConsumer

PLAIN, SECURE, AUTHORITY, KEY = sys.argv[1:]
SERVICE = "kafka/localhost"
METADATA, HANDSHAKE, AUTHENTICATE = 3, 17, 36


def run(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def keytab(principal: str) -> str:
    return principal.replace("/", "_") + ".keytab"


def kinit(principal: str) -> None:
    run("kinit", "-kt", keytab(principal), principal)


def text(value: str) -> bytes:
    return struct.pack(">h", len(value)) + value.encode()


def context(service: str = SERVICE, *, mutual: bool = True, cache: str = "") -> gssapi.SecurityContext:
    flags = gssapi.RequirementFlag.integrity | (gssapi.RequirementFlag.mutual_authentication if mutual else 0)
    credentials = gssapi.Credentials(usage="initiate", store={"ccache": cache}) if cache else None
    name = gssapi.Name(service, gssapi.NameType.kerberos_principal)
    return gssapi.SecurityContext(name=name, creds=credentials, flags=flags, usage="initiate")


class Connection:
    """Raises ConnectionError when the broker refuses a token or closes the connection."""

    def __init__(self, *, bare: bool = False) -> None:
        host, port = PLAIN.split(":")
        self.stream = socket.create_connection((host, int(port))).makefile("rwb")
        self.bare = bare

    def send(self, frame: bytes) -> None:
        self.stream.write(struct.pack(">i", len(frame)) + frame)
        self.stream.flush()

    def receive(self) -> bytes:
        if not (size := self.stream.read(4)):
            raise ConnectionError
        return self.stream.read(int.from_bytes(size, "big"))

    def call(self, api: int, version: int, body: bytes) -> bytes:
        self.send(struct.pack(">hhi", api, version, 0) + text("test") + body)
        return self.receive()[4:]

    def choose(self) -> "Connection":
        assert self.call(HANDSHAKE, 0 if self.bare else 1, text("GSSAPI"))[:2] == b"\0\0"
        return self

    def exchange(self, token: bytes) -> bytes:
        if self.bare:
            self.send(token)
            return self.receive()
        response = self.call(AUTHENTICATE, 1, struct.pack(">i", len(token)) + token)
        error, message = struct.unpack_from(">hh", response)
        if error:
            raise ConnectionError
        return response[8 + max(message, 0) : -8]

    def log_in(self, own: gssapi.SecurityContext, choice: bytes = b"\1\0\0\0") -> "Connection":
        offer = self.choose().exchange(own.step())
        if not own.complete:
            own.step(offer)
            offer = self.exchange(b"")
        assert own.unwrap(offer).message[0] == 1
        (self.send if self.bare else self.exchange)(own.wrap(choice, encrypt=False).message)
        return self

    def topics(self) -> list[str]:
        response = self.call(METADATA, 1, struct.pack(">i", -1))
        return [name for name in ("alice", "BOB_ROOT", "carol") if text(name) in response]


def row(name: str, principal: str, login: Callable[[], object]) -> None:
    """`login` returns a connection or topics, unless the broker refuses it."""
    kinit(principal)
    try:
        outcome = login()
        topics = outcome.topics() if isinstance(outcome, Connection) else outcome
        print(f"{name}:", *(topics if isinstance(topics, list) else ["accepted"]))
    except ConnectionError:
        print(f"{name}: refused")


def kcat(*, tls: bool) -> list[str]:
    settings = ["security.protocol=SASL_PLAINTEXT", "sasl.kerberos.min.time.before.relogin=0"]
    if tls:
        settings += ["security.protocol=SASL_SSL", f"ssl.ca.location={AUTHORITY}"]
        settings += [f"ssl.key.location={KEY}", f"ssl.certificate.location={KEY}"]
    listed = run("kcat", "-LJ", "-m30", "-b", SECURE if tls else PLAIN, *(f"-X{setting}" for setting in settings))
    return [topic["topic"] for topic in json.loads(listed)["topics"]]


def kafka_python(*, tls: bool) -> list[str]:
    consumer = KafkaConsumer(
        bootstrap_servers=SECURE if tls else PLAIN,
        security_protocol="SASL_SSL" if tls else "SASL_PLAINTEXT",
        sasl_mechanism="GSSAPI",
        sasl_kerberos_domain_name="localhost",
        ssl_cafile=AUTHORITY,
        ssl_certfile=KEY,
    )
    topics = sorted(consumer.topics())
    consumer.close()
    return topics


def expired() -> Connection:
    """The library would not send the ticket, so its cache must lose the clock offset and get a later end."""
    cache = bytearray(Path("expired").read_bytes())
    cache[8:16] = bytes(8)
    now = int(time.time())
    # The times of a ticket are its login, start and end, in this order.
    ends = [at for at in range(len(cache)) if now - 5400 < int.from_bytes(cache[at : at + 4], "big") < now - 1800]
    cache[ends[0] : ends[0] + 4] = struct.pack(">I", now + 3600)
    Path("expired").write_bytes(cache)
    return Connection().log_in(context(cache="FILE:expired"))


def replayed() -> object:
    token = context().step()
    try:
        Connection().choose().exchange(token)
    except ConnectionError:
        return ["the first use is refused"]
    return Connection().choose().exchange(token)


def logs_in_again(principal: str) -> Connection:
    connection = Connection().log_in(context())
    kinit(principal)
    return connection.log_in(context())


def outstays() -> list[str]:
    connection = Connection().log_in(context())
    end = time.monotonic() + 30
    while time.monotonic() < end:
        connection.topics()
        time.sleep(0.1)
    return connection.topics()


def rotate_key() -> None:
    path = keytab(SERVICE)

    def administer(line: str) -> None:
        before = os.stat(path).st_mtime
        run("/usr/sbin/kadmin.local", "-q", line)
        # Java reads a keytab again only if its modification time differs.
        os.utime(path, (before + 10, before + 10))

    kinit("alice")
    run("kvno", SERVICE)
    Path(os.environ["KRB5CCNAME"]).rename("previous")
    administer(f"ktadd -k {path} {SERVICE}")
    row("a new key", "alice", lambda: Connection().log_in(context()))
    row("the previous key", "alice", lambda: Connection().log_in(context(cache="FILE:previous")))
    administer(f"ktremove -k {path} {SERVICE} old")
    row("a removed key", "alice", lambda: Connection().log_in(context(cache="FILE:previous")))


row("kcat", "alice", lambda: kcat(tls=False))
row("kcat, SASL_SSL", "bob/admin", lambda: kcat(tls=True))
row("kafka-python", "carol/host", lambda: kafka_python(tls=False))
row("kafka-python, SASL_SSL", "alice", lambda: kafka_python(tls=True))
row("mutual authentication", "alice", lambda: Connection().log_in(context()))
row("no mutual authentication", "alice", lambda: Connection().log_in(context(mutual=False)))
row("bare tokens", "alice", lambda: Connection(bare=True).log_in(context()))
row("another authorization id", "alice", lambda: Connection().log_in(context(), b"\1\0\0\0carol@DRAVE.TEST"))
row("a rule", "bob/admin", lambda: Connection().log_in(context()))
row("the default rule with an instance", "carol/host", lambda: Connection().log_in(context()))
row("a rule that leaves the realm", "bad", lambda: Connection().log_in(context()))
row("three components", "a/b/c", lambda: Connection().log_in(context()))
row("a security layer", "alice", lambda: Connection().log_in(context(), b"\4\0\0\0"))
row("no token", "alice", lambda: Connection().choose().exchange(b"\0alice\0secret"))
row("a ticket for another service", "alice", lambda: Connection().log_in(context("other/localhost")))
row("an expired ticket", "alice", expired)
row("a replayed token", "alice", replayed)
row("re-authentication", "alice", lambda: logs_in_again("alice"))
row("re-authentication as another user", "alice", lambda: logs_in_again("carol/host"))
row("no re-authentication", "alice", outstays)
rotate_key()
