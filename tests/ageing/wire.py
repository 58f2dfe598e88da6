"""As much of Kafka's protocol as the churn needs. A real client would take longer to start than a group lives."""

import socket
import struct
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

TIMEOUT_SECONDS = 90
TIMEOUT_MS = 60_000
NULL_STRING = b"\xff\xff"
# In flexible versions.
NULL, EMPTY, NO_TAGS = b"\0", b"\1", b"\0"
NULL_STRUCT, STRUCT = b"\xff", b"\1"


@dataclass(frozen=True)
class Api:
    key: int
    version: int
    # The position of the error code in a response about one item, after the correlation id or from the end.
    error_at: int
    is_flexible: bool = False


PRODUCE = Api(0, 3, -22)
FETCH = Api(1, 7, 4)
OFFSET_COMMIT = Api(8, 2, -2)
FIND_COORDINATOR = Api(10, 1, 4)
JOIN_GROUP = Api(11, 2, 4)
LEAVE_GROUP = Api(13, 0, 0)
SYNC_GROUP = Api(14, 0, 0)
SASL_HANDSHAKE = Api(17, 1, 0)
DELETE_TOPICS = Api(20, 1, -2)
INIT_PRODUCER_ID = Api(22, 0, 4)
ADD_PARTITIONS_TO_TXN = Api(24, 0, -2)
END_TXN = Api(26, 0, 4)
SASL_AUTHENTICATE = Api(36, 0, 0)
DELETE_GROUPS = Api(42, 0, -2)
CONSUMER_HEARTBEAT = Api(68, 1, 5, is_flexible=True)
SHARE_HEARTBEAT = Api(76, 1, 5, is_flexible=True)
STREAMS_HEARTBEAT = Api(88, 0, 5, is_flexible=True)


def create_topics(name: str) -> Api:
    """The error code follows the topic's name."""
    return Api(19, 2, 8 + len(string(name)))


def int16(number: int) -> bytes:
    return number.to_bytes(2, "big", signed=True)


def int32(number: int) -> bytes:
    return number.to_bytes(4, "big", signed=True)


def int64(number: int) -> bytes:
    return number.to_bytes(8, "big", signed=True)


def varint(number: int) -> bytes:
    encoded = bytearray()
    while number > 127:
        encoded.append(128 | number % 128)
        number //= 128
    return bytes([*encoded, number])


def string(text: str) -> bytes:
    return int16(len(text)) + text.encode("ascii")


def sized(data: bytes) -> bytes:
    return int32(len(data)) + data


def array(*items: bytes) -> bytes:
    return int32(len(items)) + b"".join(items)


def compact_string(text: str) -> bytes:
    return varint(len(text) + 1) + text.encode("ascii")


def compact_array(*items: bytes) -> bytes:
    return varint(len(items) + 1) + b"".join(items)


def first_partition(topic: str, fields: bytes = b"") -> bytes:
    """A list of topics and their partitions, with only partition 0 of this one."""
    return array(string(topic) + array(int32(0) + fields))


def _crc_of_byte(value: int) -> int:
    for _ in range(8):
        value = value >> 1 ^ (0x82F63B78 if value & 1 else 0)
    return value


_CRC_TABLE = [_crc_of_byte(value) for value in range(256)]


def _crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ _CRC_TABLE[byte ^ crc & 255]
    return crc ^ 0xFFFFFFFF


def _record_field(data: bytes) -> bytes:
    """Records encode their lengths in zigzag form."""
    return varint(2 * len(data)) + data


@dataclass(frozen=True)
class Producer:
    id: int = -1
    epoch: int = -1
    transactional_id: str | None = None

    def batch(self, key: str, headers: Sequence[tuple[str, str]] = ()) -> bytes:
        """The producer's first batch, with one record."""
        pairs = b"".join(_record_field(text.encode()) for header in headers for text in header)
        record = bytes(3) + _record_field(key.encode()) + _record_field(b"value") + varint(2 * len(headers)) + pairs
        now = int64(time.time_ns() // 1_000_000)
        attributes = int16(0x10 if self.transactional_id else 0)
        sequence = int32(-1 if self.id < 0 else 0)
        checked = attributes + int32(0) + now + now + self.id_and_epoch() + sequence + array(_record_field(record))
        return int64(0) + sized(int32(0) + b"\2" + struct.pack(">I", _crc32c(checked)) + checked)

    def id_and_epoch(self) -> bytes:
        return int64(self.id) + int16(self.epoch)

    def produce(self, topic: str, key: str = "key", headers: Sequence[tuple[str, str]] = ()) -> bytes:
        transaction = string(self.transactional_id) if self.transactional_id else NULL_STRING
        return transaction + int16(-1) + int32(TIMEOUT_MS) + first_partition(topic, sized(self.batch(key, headers)))


def exchange(port: int, requests: Iterable[tuple[Api, bytes]], client_id: str = "ageing") -> list[bytes]:
    """Pipelines the requests on a new connection. Returns the responses, each without its correlation id."""
    frames = []
    for api, body in requests:
        header = int16(api.key) + int16(api.version) + int32(0) + string(client_id)
        frames.append(sized(header + (NO_TAGS + body + NO_TAGS if api.is_flexible else body)))
    responses = []
    with socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS) as link, link.makefile("rb") as reader:
        link.sendall(b"".join(frames))
        for _ in frames:
            if not (length := reader.read(4)):
                raise ConnectionError("the node has closed the connection")
            responses.append(reader.read(int.from_bytes(length, "big"))[4:])
    return responses


def error_code(api: Api, response: bytes) -> int:
    return int(struct.unpack_from(">h", response, api.error_at)[0])
