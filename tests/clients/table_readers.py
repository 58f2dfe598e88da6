"""pyiceberg, DuckDB and ClickHouse as readers of Drave's tables.

`DRAVE_S3` has the value of drave.remote.storage.options if the store is an S3 server.
"""

import importlib
import json
import os
from pathlib import Path

import chdb
import duckdb
from pyiceberg.catalog.rest import RestCatalog

PAGE = Path(__file__).resolve().parents[2] / "docs/use/tables.md"
S3 = dict(pair.split("=", 1) for pair in os.environ.get("DRAVE_S3", "").split(",") if pair)


def catalog(registry):
    names = {"endpoint": "endpoint", "region": "region", "access_key_id": "access-key-id"}
    names["secret_access_key"] = "secret-access-key"
    bucket = {f"s3.{name}": S3[option] for option, name in names.items() if option in S3}
    return RestCatalog("drave", uri=f"{registry}/iceberg", **bucket)


def rows(registry, topic):
    found = catalog(registry).load_table(f"topics.{topic}").scan().to_arrow()
    found = found.to_pylist(maps_as_pydicts="strict")
    return sorted(found, key=lambda row: (row["kafka_partition"], row["kafka_offset"]))


def duck():
    database = duckdb.connect(config={"autoinstall_known_extensions": "false"})
    for name in ["avro", "httpfs", "iceberg"]:
        folder = Path(importlib.import_module(f"duckdb_extension_{name}").__file__).parent
        database.execute(f"LOAD '{next(folder.rglob('*.duckdb_extension'))}'")
    if S3:
        database.execute(
            f"CREATE SECRET (TYPE s3, KEY_ID '{S3['access_key_id']}', SECRET '{S3['secret_access_key']}', "
            f"ENDPOINT '{S3['endpoint'].removeprefix('http://')}', URL_STYLE 'path', USE_SSL false)"
        )
    return database


def attach_clickhouse(registry):
    """The statements of the manual, which are for AWS."""
    (sample,) = (block for block in PAGE.read_text().split("```") if "DataLakeCatalog" in block)
    return (
        sample.removeprefix("sql")
        .replace("DATABASE drave", "DATABASE IF NOT EXISTS drave")
        .replace("http://localhost:8081", registry)
        .replace("'KEY', 'SECRET'", f"'{S3['access_key_id']}', '{S3['secret_access_key']}'")
        .replace("SETTINGS ", f"SETTINGS storage_endpoint = '{S3['endpoint']}/records', ")
    )


def clickhouse(registry, topic, query):
    """`query` has `{}` for the table. ClickHouse uses a catalog only with a bucket."""
    if S3:
        setup, source = attach_clickhouse(registry), f"drave.`topics.{topic}`"
    else:
        location = catalog(registry).load_table(f"topics.{topic}").location()
        setup, source = "", f"icebergLocal('{location.removeprefix('file://')}')"
    options = "SET output_format_json_quote_64bit_integers = 0;"
    return json.loads(str(chdb.query(setup + options + query.format(source), "JSONCompact")))["data"]
