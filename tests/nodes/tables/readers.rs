//! pyiceberg, DuckDB and ClickHouse read the tables.

use super::{STORE_URL, Warehouse};
use crate::support::broker::this_build;
use crate::support::cluster::{DEFAULT_LAG, SHORT_SESSION};
use crate::support::process::{Running, run_long, wait_until};
use crate::support::python::{client_command, python};
use crate::support::s3::S3Server;
use crate::support::sample::blocks;
use std::process::Command;

impl Warehouse {
    /// A script of `tests/clients` with the bootstrap list, `argument` and the URLs of the catalogs.
    fn reader(&self, script: &str, argument: &std::path::Path, server: Option<&S3Server>) -> Command {
        let mut command = client_command(script);
        command.arg(self.cluster.bootstrap()).arg(argument);
        command.args(self.catalogs.iter().map(|port| format!("http://127.0.0.1:{}", port.number())));
        command.env("DRAVE_S3", server.map(S3Server::options).unwrap_or_default());
        command.env("AWS_EC2_METADATA_DISABLED", "true");
        command
    }
}

fn in_bucket(server: &S3Server, nodes: usize, own: &[(&str, &str)]) -> Warehouse {
    let store = [(STORE_URL, S3Server::URL), ("drave.remote.storage.options", &server.options())];
    Warehouse::start(nodes, &[&store, own].concat())
}

fn read_all_formats(house: &Warehouse, server: Option<&S3Server>) {
    let said = run_long(&mut house.reader("tables.py", this_build(), server), b"").ok();
    assert!(said.ends_with("ok\n"), "{said}");
}

#[test]
#[ignore = "needs table readers"]
fn three_readers_find_the_values_of_all_formats_in_a_directory() {
    read_all_formats(&Warehouse::start(1, &[]), None);
}

#[test]
#[ignore = "slow, needs table readers"]
fn the_program_and_the_query_of_the_page_read_their_tables() {
    const QUERY: &str = "import sys, table_readers
print(table_readers.duck().execute(sys.stdin.read()).to_arrow_table()['value'].to_pylist())";
    let (page, house) = (include_str!("../../../docs/use/tables.md"), Warehouse::start(1, &[]));
    house.sh("drave topic create visits; echo cart | drave produce visits; drave table create visits");
    house.sh("drave topic create profiles -c cleanup.policy=compact; drave table create profiles");
    house.sh("printf 'ann:old\\nann:new\\n' | drave produce profiles --separator :");
    let python = || {
        let mut command = Command::new(python());
        command.env("SCHEMA_REGISTRY_URL", format!("http://127.0.0.1:{}", house.catalogs[0].number()));
        command.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients")).arg("-B");
        command
    };
    assert!(run_long(&mut python(), blocks(page, "python")[0].as_bytes()).ok().contains("cart"));
    let statements = house.sh("drave table sql profiles") + blocks(page, "sql")[0];
    assert_eq!(run_long(python().args(["-c", QUERY]), statements.as_bytes()).ok(), "['new']\n");
}

#[test]
#[ignore = "slow, needs table readers, S3 servers"]
fn three_readers_find_the_values_of_all_formats_in_minio() {
    let server = S3Server::start("minio");
    read_all_formats(&in_bucket(&server, 1, &[]), Some(&server));
}

#[test]
#[ignore = "slow, needs table readers, S3 servers"]
fn the_rows_equal_what_a_consumer_saw_through_kills_freezes_and_outages() {
    let mut server = S3Server::start("minio");
    let mut house = in_bucket(&server, 3, &[SHORT_SESSION, DEFAULT_LAG]);
    house.sh(
        "drave topic create events -p 6 -c retention.ms=60000 -c segment.ms=5000 -c drave.table.commit.ms=1000 \
         -c drave.table.value=schema",
    );
    let folder = tempfile::tempdir().unwrap();
    let mut command = house.reader("table_survival.py", folder.path(), Some(&server));
    let mut client = Running::start(&mut command, &folder.path().join("said"));
    let count = || std::fs::read_to_string(folder.path().join("progress")).ok()?.parse::<u64>().ok();
    let mut await_transactions = |more: u64| {
        for _ in 0..more {
            let before = count();
            wait_until("the producer continues", || count() > before || client.ended());
            assert!(!client.ended(), "{}", client.said());
        }
    };
    let committer = |house: &Warehouse| {
        let shown = house.user.await_success("topic show events -o json");
        let first: serde_json::Value = serde_json::from_str(shown.lines().next().unwrap()).unwrap();
        first["leader"].as_i64().unwrap() as i32
    };
    let mut has_expired = false;
    for (nth, fault) in ["kill", "freeze", "outage"].into_iter().cycle().enumerate() {
        await_transactions(20);
        house.cluster.until_whole();
        let node = committer(&house);
        match fault {
            "kill" => house.cluster.node(node).kill9(),
            "freeze" => house.cluster.node(node).pause(),
            _ => server.kill(),
        }
        await_transactions(10);
        match fault {
            "kill" => house.cluster.node(node).restart(),
            "freeze" => house.cluster.node(node).resume(),
            _ => server.restart(),
        }
        if has_expired && nth >= 5 {
            break;
        }
        has_expired = house.first_offset("events") > 0;
    }
    std::fs::write(folder.path().join("stop"), "").unwrap();
    wait_until("the rows are compared", || client.ended());
    assert!(client.said().ends_with("ok\n"), "{}", client.said());
    assert!(!house.user.drave("table show events").err.contains("Gap"));
}
