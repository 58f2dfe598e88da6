"""A load balancer for the SQS endpoints. It sees every response, so it can check them for unchanged workers."""

import itertools
import json
import ssl
import time
from collections import Counter
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any
from urllib.parse import urlsplit

from sqs_support import AUTHORITY, MONITORING_URLS, URLS, exchange, receipt_of, until


class Ledger:
    """Identifies a record by its topic, partition and offset, because a send can write its message twice."""

    def __init__(self) -> None:
        self.sent: set[str] = set()
        self.message_ids: dict[tuple, str] = {}
        self.deliveries = 0
        self.deletion_requests: set[tuple] = set()
        self.deleted_at: dict[tuple, float] = {}
        self.returned: list[dict[str, Any]] = []
        self.errors: Counter[str] = Counter()

    def note_request(self, action: str, request: dict[str, Any]) -> None:
        if action == "DeleteMessage":
            self.deletion_requests.add(receipt_of(request)[:3])

    def note_response(self, action: str, request: dict[str, Any], response: dict[str, Any], begun: float) -> None:
        if "__type" in response:
            self.errors[response["__type"].partition("#")[2]] += 1
        elif action == "SendMessage":
            self.sent.add(response["MessageId"])
        elif action == "DeleteMessage":
            self.deleted_at.setdefault(receipt_of(request)[:3], time.monotonic())
        for message in response.get("Messages", []):
            record = receipt_of(message)[:3]
            self.deliveries += 1
            self.message_ids[record] = message["MessageId"]
            if self.deleted_at.get(record, begun) < begun:
                self.returned.append(message)

    def undeleted(self) -> set[str]:
        """The ids of the sent messages that no worker has asked to delete."""
        return self.sent - {self.message_ids[record] for record in list(self.deletion_requests)}


class Balancer(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, key_file: str | None) -> None:
        super().__init__(("127.0.0.1", 0), Forwarder)
        self.url = f"{'https' if key_file else 'http'}://127.0.0.1:{self.server_port}"
        self.ledger, self.turns, self.tls = Ledger(), itertools.count(), None
        if key_file:
            own = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            own.load_cert_chain(key_file)
            self.socket = own.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
            self.tls = ssl.create_default_context(cafile=AUTHORITY)
        Thread(target=self.serve_forever, daemon=True).start()

    def connect(self) -> HTTPConnection | None:
        """Connects to the next node that passes its health check."""
        nodes, first = list(zip(URLS, MONITORING_URLS)), next(self.turns) % len(URLS)
        for url, monitoring in nodes[first:] + nodes[:first]:
            address = urlsplit(url).netloc
            connection = HTTPSConnection(address, context=self.tls) if self.tls else HTTPConnection(address)
            with suppress(ConnectionError):
                if exchange("GET", f"{monitoring}/health/ready", {})[0].status == 200:
                    connection.connect()
                    return connection
        return None


class Forwarder(BaseHTTPRequestHandler):
    server: Balancer
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        # If a node dies during a request, the worker loses its connection too.
        with suppress(OSError, HTTPException):
            super().handle()

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        action, request = self.headers["X-Amz-Target"].partition(".")[2], json.loads(body)
        self.server.ledger.note_request(action, request)
        with closing(until("a ready node", self.server.connect)) as connection:
            begun = time.monotonic()
            connection.request("POST", self.path, body, dict(self.headers))
            response = connection.getresponse()
            answer = response.read()
        self.server.ledger.note_response(action, request, json.loads(answer), begun)
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(answer)
