"""mock.py PORT: the pages of the console with sample data, to look at them without a cluster."""

import json
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

PAGES = Path(__file__).parents[2] / "src/console/page"
TYPES = {".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}
POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; base-uri 'none'; "
    "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"
)
NOW = int(time.time() * 1000)

# The tables of commands: the lines above them, their columns, and their rows.
TABLES = {
    "status": (
        [],
        ["problem", "consequence", "remedy"],
        [
            ["node 3 is not serving clients", "its partitions are under-replicated", "restart the node"],
            ["offline partitions: shipments-0, shipments-1, shipments-2", "requests fail", "start node 3"],
        ],
    ),
    "partition moving": (
        [],
        ["topic", "partition", "replicas", "adding", "removing", "left_bytes"],
        [["orders", "4", ["1", "2", "3"], ["2"], ["3"], "734003200"]],
    ),
    "group list": (
        [],
        ["group", "state", "coordinator", "protocol"],
        [["billing", "Stable", "1", "consumer"], ["mails", "Stable", "2", "share"], ["reports", "Empty", "1", ""]],
    ),
    "group show": (
        ["Stable, 2 members", "in flight: 12 records from orders-0"],
        ["topic", "partition", "start", "end", "lag", "shared_by", "hosts"],
        [["orders", str(i), "120034", "120934", "900", ["mailer-1", "mailer-2"], ["10.0.0.7"]] for i in range(3)],
    ),
    "group dead-letters": (
        [],
        ["topic", "partition", "offset", "deliveries", "reason", "key", "value"],
        [["orders", "0", "17", "5", "a consumer has rejected the record", "customer-1", '{"total": -1}']],
    ),
    "node list": (
        [],
        ["node", "address", "rack", "partitions", "leading", "state"],
        [[str(i), f"node{i}:9092", "abc"[i - 1], "412", "206", "active"] for i in (1, 2, 3)],
    ),
    "disk": (
        [f"node {i}, /var/lib/drave: 310 GB of 500 GB free" for i in (1, 2, 3)],
        ["topic", "size_bytes", "oldest_record_ms", "retention_ms"],
        [["orders", "84934656000", "604000000", "604800000"], ["payments", "1934656000", "86400000", None]],
    ),
    "config show": (
        [],
        ["setting", "value", "source"],
        [["retention.ms", "604800000", "topic"], ["cleanup.policy", "delete", "default"]],
    ),
    "topic show": (
        [],
        ["topic", "partition", "leader", "replicas", "in_sync", "start", "end"],
        [["orders", str(i), "1", ["1", "2", "3"], ["1", "2"], "0", str(9007199254741000 + i)] for i in range(6)],
    ),
    "acl list": (
        [],
        ["user", "permission", "operation", "on", "name", "pattern", "host"],
        [["User:shop", "allow", "write", "topic", "orders", "literal", "*"]],
    ),
    "user list": ([], ["user", "mechanisms"], [["shop", ["SCRAM-SHA-256", "SCRAM-SHA-512"]]]),
    "quota list": (
        [],
        ["user", "client", "ip", "quota", "limit"],
        [["shop", None, None, "producer_byte_rate", "10000000"]],
    ),
}


def content(text=None, digits=None, avro=None):
    size = len(text.encode()) if digits is None else len(digits) // 2
    return {"text": text, "hex": digits, "avro": avro, "bytes": size}


def record(number):
    """Most records are orders. The others have no value, binary contents, an Avro value, or a header."""
    value = f'{{"id":9223372036854775807,"name":"Ada <img src=x onerror=alert(1)>","items":[{{"sku":"A-{number}"}}]}}'
    shown = {
        "partition": number % 3,
        "offset": str(9007199254740993 + number),
        "timestamp": str(NOW - number * 1234),
        "key": content(f"customer-{number}"),
        "value": content(value),
        "headers": [],
    }
    if number == 2:
        shown["value"] = None
    if number == 3:
        shown["key"], shown["value"] = content("\0\0\0\0\0\0\0*"), content(digits="ff00" * 40)
    if number == 4:
        shown["value"] = content(digits="000000000702", avro='{"id":1}')
    if number == 5:
        shown["headers"] = [{"name": content("trace"), "value": content("0af7651916cd43dd")}]
    return shown


def progress():
    samples, consumed, end = [], 0, 400
    for minute in range(60):
        end += 900 + minute * 37 % 400
        # For a quarter of an hour, the group was slower than the producers.
        consumed += 850 if 20 < minute < 35 else min(1400, end - consumed)
        samples.append({"at": NOW - (60 - minute) * 60_000, "consumed": str(consumed), "end": str(end)})
    return samples


def cluster():
    nodes = [
        {
            "id": i,
            "address": f"node{i}:9092",
            "rack": "abc"[i - 1],
            "state": "stopped" if i == 3 else "running",
            "replicas": 412,
            "leading": 0 if i == 3 else 206,
        }
        for i in (1, 2, 3)
    ]
    passed = int(time.time() * 1000) - NOW
    traffic = {"recordsIn": str(passed * 52), "bytesIn": str(passed * 16_172), "bytesOut": str(passed * 48_516)}
    return {"node": 1, "controller": 2, "nodes": nodes, "topics": 38, "partitions": 412, "traffic": traffic}


def topics():
    problems = {"orders": "behind", "payments": "refusing", "shipments": "offline", "returns.with-a-long-name": None}
    rows = [{"name": name, "partitions": 6, "replicas": 3, "problem": problem} for name, problem in problems.items()]
    return {"topics": rows, "next": "suppliers"}


def run(words):
    found = next((table for name, table in TABLES.items() if words[: len(name.split())] == name.split()), None)
    if found is None:
        return {"isPlan": True, "lines": ["Change this?"], "tables": []}
    heading, columns, rows = found
    return {"isPlan": False, "lines": [], "tables": [{"heading": heading, "columns": columns, "rows": rows}]}


def data(path, body, user):
    if path == "session":
        return {"user": user, "login": "key"}
    if path == "cluster":
        return cluster()
    if path == "progress":
        return progress()
    if path == "command":
        return run(body["words"])
    if path == "records":
        unread = [{"partition": 4, "reason": "it has no leader"}]
        records = [record(number) for number in range(12)]
        return {"records": records, "unread": unread, "older": {"0": "1"}, "newer": {"0": "9"}, "hasMore": True}
    return topics()


class Node(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def respond(self, kind, body, *headers):
        self.send_response(200)
        sent = [("content-type", f"{kind}; charset=utf-8"), ("content-length", str(len(body)))]
        for name, value in [*sent, ("content-security-policy", POLICY), *headers]:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def serve(self):
        body = self.rfile.read(int(self.headers.get("content-length") or 0))
        if self.path.startswith("/api/v1/"):
            path = self.path.removeprefix("/api/v1/")
            user = "User:ANONYMOUS" if "user=1" in (self.headers.get("cookie") or "") else None
            answer = json.dumps(data(path, json.loads(body or "null"), user)).encode()
            login = [("set-cookie", "user=1; Path=/")] if (self.command, path) == ("POST", "session") else []
            return self.respond("application/json", answer, *login)
        # Only names of files in the folder.
        file = PAGES / (Path(self.path).name if self.path != "/console/" else "index.html")
        if file.suffix in TYPES and file.is_file():
            return self.respond(TYPES[file.suffix], file.read_bytes())
        return self.send_error(404)

    do_GET = do_POST = do_DELETE = serve


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Node).serve_forever()
