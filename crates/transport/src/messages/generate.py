"""Writes the codecs of messages from Kafka's schemas.

usage: generate.py SCHEMAS API...

SCHEMAS is the jar of kafka-clients, or the folder common/message in the resources of its sources.

For each API, such as ShareFetch, this writes a Rust file for the request and one for the response, with all versions
that the schema has. mod.rs lists the files. The descriptions of the fields are Kafka's text, so they are left out.
"""

import json
import re
import sys
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Field = dict[str, Any]

# The widest line.
COLUMNS = 120
# The end of versions such as "2+".
FOREVER = 32767
TYPES = {
    "bool": "bool",
    "int8": "i8",
    "int16": "i16",
    "uint16": "u16",
    "int32": "i32",
    "uint32": "u32",
    "int64": "i64",
    "float64": "f64",
    "string": "StrBytes",
    "uuid": "Uuid",
    "bytes": "Bytes",
}
# The types that kafka-protocol has for some numbers and strings.
ENTITIES = {
    "brokerId": "BrokerId",
    "groupId": "GroupId",
    "producerId": "ProducerId",
    "topicName": "TopicName",
    "transactionalId": "TransactionalId",
}
# Names that Rust reserves. The field gets an underscore, as in kafka-protocol.
RESERVED = {"match", "type"}


def versions(text: str) -> range:
    """Parses versions such as "3", "0-7", "2+" and "none"."""
    if text == "none":
        return range(0)
    first, _, last = text.removesuffix("+").partition("-")
    return range(int(first), FOREVER if text.endswith("+") else int(last or first) + 1)


def snake_case(name: str) -> str:
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", name).lower()


class Message:
    """A request or response."""

    def __init__(self, schema: dict[str, Any]) -> None:
        self.name: str = schema["name"]
        self.key: int = schema["apiKey"]
        self.is_request = schema["type"] == "request"
        self.flexible = versions(schema["flexibleVersions"])
        valid = versions(schema["validVersions"])
        self.versions = valid[:-1] if schema.get("latestVersionUnstable") else valid
        # The fields of each struct, with those that other structs use after them.
        self.structs: dict[str, list[Field]] = {}
        common = {struct["name"]: struct["fields"] for struct in schema.get("commonStructs", [])}
        self.add_struct(self.name, schema["fields"], common)

    def add_struct(self, name: str, fields: list[Field], common: dict[str, list[Field]]) -> None:
        if name in self.structs:
            return
        present = [field for field in fields if self.present(field)]
        self.structs[name] = present
        for field in present:
            element = field["type"].removeprefix("[]")
            inner = field.get("fields") or common.get(element)
            if inner:
                self.add_struct(element, inner, common)

    def present(self, field: Field) -> range:
        """The versions of the message that have the field."""
        own = versions(field["versions"])
        return range(max(own.start, self.versions.start), min(own.stop, self.versions.stop))

    def text(self) -> Iterator[str]:
        yield f"//! {self.name}. Written by `generate.py` from Kafka's schema; changes belong there."
        yield ""
        yield "use super::schema::*;"
        yield ""
        kind = "request" if self.is_request else "response"
        answer = f" => {self.name.removesuffix('Request')}Response" if self.is_request else ""
        since = self.flexible.start if self.flexible else "i16::MAX"
        valid = f"{self.versions.start}..={self.versions.stop - 1}"
        yield f"{kind}! {{"
        yield f"    {self.name}{answer},"
        yield f"    key {self.key}, versions {valid}, flexible since {since}"
        yield "}"
        yield ""
        yield "structs! {"
        for number, (name, fields) in enumerate(self.structs.items()):
            if number:
                yield ""
            yield f"    {name} {{"
            for field in fields:
                yield self.row(field)
            yield "    }"
        yield "}"

    def row(self, field: Field) -> str:
        """The name, setter, type, default and rules of a field."""
        indent = 8 * " "
        setter = snake_case(field["name"])
        name = "_" + setter if setter in RESERVED else setter
        words = ", ".join([f"{self.rust_type(field)}{self.default(field)}", *self.rules(field)])
        row = f"{indent}{name} (with_{setter}): {words};"
        return row if len(row) <= COLUMNS else row.replace("): ", f"):\n{indent}    ", 1)

    def rust_type(self, field: Field) -> str:
        element = field["type"].removeprefix("[]")
        # Responses send records from their segment files.
        records = "Bytes" if self.is_request else "RecordChunks"
        rust = ENTITIES.get(field.get("entityType", "")) or (TYPES | {"records": records}).get(element, element)
        if field["type"].startswith("[]"):
            rust = f"Vec<{rust}>"
        return f"Option<{rust}>" if self.is_nullable(field) else rust

    def is_nullable(self, field: Field) -> bool:
        """Whether any version permits null. The codec then accepts it in all."""
        nullable = versions(field.get("nullableVersions", "none"))
        present = self.present(field)
        return max(nullable.start, present.start) < min(nullable.stop, present.stop)

    def default(self, field: Field) -> str:
        """The default value, unless it is that of the type."""
        given = str(field.get("default", "")).lower()
        if given == "null":
            return ""
        value = "" if given in ("", "0", "false") else given
        if value and "entityType" in field:
            value = f"{ENTITIES[field['entityType']]}({value})"
        if self.is_nullable(field):
            value = f"Some({value or 'Default::default()'})"
        return f" = {value}" if value else ""

    def rules(self, field: Field) -> Iterator[str]:
        """How versions differ. See `Presence` in schema.rs."""
        present = self.present(field)
        if present.start > self.versions.start:
            yield f"since({present.start})"
        if present.stop < self.versions.stop:
            yield f"until({present.stop - 1})"
        if "tag" in field:
            yield f"tag({field['tag']})"
        if field.get("ignorable") and present != self.versions:
            yield "ignorable"


def main(source: str, *apis: str) -> None:
    schemas = Path(source) if Path(source).is_dir() else zipfile.Path(source, "common/message/")
    for name in [api + suffix for api in apis for suffix in ("Request", "Response")]:
        schema = (schemas / f"{name}.json").read_text(encoding="utf-8")
        message = Message(json.loads(re.sub(r"^\s*//.*$", "", schema, flags=re.MULTILINE)))
        file = Path(__file__).with_name(snake_case(name) + ".rs")
        file.write_text("\n".join(message.text()) + "\n")


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
