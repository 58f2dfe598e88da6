//! The cost of schemas: encoding and decoding records, and registering versions.

use super::{check_count, cpu, events, ratio, shell, with_each};
use crate::load::shell::Shell;
use crate::measure::spent;
use crate::record::Found;
use crate::system::{Kind, Programs, System, read_http_body};
use crate::work::{Scale, repair, with_topic};
use anyhow::Result;
use serde_json::{Value, json};
use std::io::{BufReader, Write};
use std::net::TcpStream;

const REGISTRY: &str = "127.0.0.1:29750";
pub const REGISTRY_LISTENER: (&str, &str) = ("drave.schema.registry.listeners", REGISTRY);
const PEER: &str = include_str!("../../../protobuf_lines.py");
/// The message of `protobuf_lines.py`.
const EVENT: &str = r#"syntax = "proto3";
message Event {
  int32 id = 1; string item = 2; string status = 3; string trace = 4; string browser = 5;
  repeated string tags = 6; double total = 7;
}"#;

fn start(programs: &Programs, kind: &Kind) -> Result<(System, Shell)> {
    let system = repair::start(programs, kind, 1, &[REGISTRY_LISTENER])?;
    let shell = shell(programs, &system)?;
    // The registry creates its topic at the first write.
    shell.run(r#"echo '"string"' | $DRAVE schema add first - --format avro"#)?;
    Ok((system, shell))
}

pub fn protobuf(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let ((system, shell), count) = (start(programs, kind)?, if scale.is_quick { 2_000 } else { 100_000 });
    shell.write("events", &events(count))?;
    shell.write("event.proto", EVENT)?;
    shell.write("peer.py", PEER)?;
    shell.run("cut -f2 events > values; $DRAVE schema add events-value event.proto")?;
    let lines = ["$DRAVE produce events --encode < values", "python3 peer.py encode < values"];
    let encoding = ratio(scale, cpu, |side| {
        with_topic(&system, "events", 1, |_| {
            let cost = shell.run(lines[side])?;
            check_count(&shell, "events", count).map(|()| cost)
        })
    })?;
    system.create("events", 1, &[])?;
    shell.run(lines[0])?;
    let lines = ["$DRAVE consume events --from start --exit --decode", "python3 peer.py decode"];
    let decoding =
        ratio(scale, cpu, |side| shell.run(&format!("test $({} | grep -c Firefox) = {count}", lines[side])))?;
    Ok(Found::default().with("`--encode`", encoding).with("`--decode`", decoding))
}

/// Rules with `and`, `or` and `not`, whose alternatives have the same field for further rules.
pub fn nested(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let (_system, shell) = start(programs, kind)?;
    let record = |name: &str| {
        let op = json!({"type": "enum", "name": format!("{name}_op"), "symbols": [name]});
        let args = json!({"type": "array", "items": "Rule"});
        json!({"type": "record", "name": name, "fields": [{"name": "args", "type": args}, {"name": "op", "type": op}]})
    };
    let union = json!([record("and"), record("or"), record("not"), "string"]);
    let avro = json!({"type": "record", "name": "Rule", "fields": [{"name": "rule", "type": union}]});
    let object = |name| {
        let properties = json!({"args": {"type": "array", "items": {"$ref": "#"}}, "op": {"const": name}});
        json!({"type": "object", "required": ["op", "args"], "properties": properties})
    };
    let one_of = json!({"oneOf": [object("and"), object("or"), object("not"), {"type": "string"}]});
    let json = json!({"type": "object", "properties": {"rule": one_of}});
    with_each(&[("Avro", ("avro", avro)), ("JSON Schema", ("json", json))], |(format, schema)| {
        shell.write("schema", &schema.to_string())?;
        shell.run(&format!("$DRAVE schema add {format}-value schema --format {format}"))?;
        ratio(scale, cpu, |side| {
            let nest = |rule, _| json!({"rule": {"args": [rule], "op": "not"}});
            let rule = (0..[40, 20][side]).fold(json!({"rule": "leaf"}), nest);
            shell.write("rules", &format!("{rule}\n").repeat(if scale.is_quick { 10 } else { 2_000 }))?;
            shell.run(&format!("$DRAVE produce {format} --encode < rules"))
        })
    })
}

pub fn versions(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let (system, _shell) = start(programs, kind)?;
    let total = if scale.is_quick { 150 } else { 600 };
    let cpu_with = |versions: usize| {
        let register_all = || {
            (0..total).try_for_each(|nth| {
                let name = format!("with_{versions}_{}", nth / versions);
                let field = |nth| json!({"name": format!("field_{nth}"), "type": ["null", "string"], "default": null});
                let fields = Vec::from_iter((0..100).chain([100 + nth]).map(field));
                register(&name, &json!({"type": "record", "name": name, "fields": fields}))
            })
        };
        spent(&system.pids(), register_all).map(|((), spent)| spent.cpu)
    };
    let few = cpu_with(15)?;
    Ok(Found::default().with("150 versions ÷ 15", cpu_with(150)?.div_duration_f64(few)))
}

/// Registers an Avro schema.
pub fn register(subject: &str, schema: &Value) -> Result<()> {
    let body = json!({"schema": schema.to_string()}).to_string();
    let mut socket = BufReader::new(TcpStream::connect(REGISTRY)?);
    let head =
        format!("Host: {REGISTRY}\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
    socket.get_mut().write_all(
        format!("POST /subjects/{subject}/versions HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes(),
    )?;
    read_http_body(&mut socket).map(drop)
}
