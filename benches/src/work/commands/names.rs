//! The requests of commands that concern many topics, groups or subjects.

use super::schemas::{REGISTRY_LISTENER, register};
use super::shell;
use crate::load::group::{await_coordinator, commit};
use crate::load::many::on_this_thread;
use crate::load::wire::Wire;
use crate::record::Found;
use crate::system::{Kind, Programs};
use crate::work::{Scale, repair};
use anyhow::Result;
use serde_json::json;
use std::io::Write;
use std::net::TcpStream;

const MONITORING: &str = "127.0.0.1:29751";
const COMMANDS: [(&str, &str); 4] = [
    ("`group list --lag`", "$DRAVE group list --lag"),
    ("`schema export`", "$DRAVE schema export"),
    ("`group delete`", "$DRAVE group delete --yes $(cat names)"),
    ("`topic delete`", "$DRAVE topic delete --yes $(cat names)"),
];

pub fn requests(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let few = requests_for(programs, kind, 10)?;
    let many = requests_for(programs, kind, if scale.is_quick { 20 } else { 1_000 })?;
    eprintln!("      {many:?} and {few:?} requests");
    let ratios = COMMANDS.iter().zip(many.iter().zip(few));
    Ok(ratios.fold(Found::default(), |found, ((column, _), (many, few))| found.with(column, many / few)))
}

/// The requests of each command, in a node that has a topic, a group and a subject of each name.
fn requests_for(programs: &Programs, kind: &Kind, count: usize) -> Result<Vec<f64>> {
    let system =
        repair::start(programs, kind, 1, &[REGISTRY_LISTENER, ("drave.http.listeners", MONITORING)])?;
    let (shell, names) =
        (shell(programs, &system)?, Vec::from_iter((0..count).map(|nth| format!("name{nth}"))));
    shell.write("names", &names.join(" "))?;
    shell.run("$DRAVE topic create $(cat names)")?;
    on_this_thread(await_coordinator(system.address()))?;
    let mut wire = Wire::connect(system.address())?;
    for name in &names {
        commit(&mut wire, name, name)?;
        register(name, &json!({"type": "record", "name": name, "fields": []}))?;
    }
    let count = |(_, line): &(&str, &str)| {
        let before = served()?;
        shell.run(line)?;
        Ok(served()? - before)
    };
    COMMANDS.iter().map(count).collect()
}

fn served() -> Result<f64> {
    let mut socket = TcpStream::connect(MONITORING)?;
    write!(socket, "GET /metrics HTTP/1.0\r\nHost: {MONITORING}\r\n\r\n")?;
    let page = std::io::read_to_string(socket)?;
    let series = page.lines().filter(|line| line.starts_with("kafka_network_requestmetrics_requests_total"));
    series.map(|line| Ok(line.rsplit(' ').next().unwrap_or_default().parse::<f64>()?)).sum()
}
