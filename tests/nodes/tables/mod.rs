//! Topics as Iceberg tables.

mod access;
mod lifecycle;
mod readers;
mod retention;

use crate::fixtures::schemas::REGISTRY;
use crate::fixtures::user::{User, shell};
use crate::support::cluster::{BOTH, Cluster};
use crate::support::port::Port;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use tempfile::TempDir;

const STORE_URL: &str = "drave.remote.storage.url";

/// Nodes that each serve the catalog, with a directory as their object store unless `own` names another.
struct Warehouse {
    cluster: Cluster,
    catalogs: Vec<Port>,
    store: TempDir,
    user: User,
}

impl Warehouse {
    fn start(nodes: usize, own: &[(&str, &str)]) -> Warehouse {
        Warehouse::start_with(nodes, own, |_| ())
    }

    fn start_with(nodes: usize, own: &[(&str, &str)], prepare: impl FnOnce(&mut Cluster)) -> Warehouse {
        let store = tempfile::tempdir().unwrap();
        let url = format!("file://{}", store.path().display());
        let usual = [(STORE_URL, &*url), ("log.retention.check.interval.ms", "500")];
        let mut cluster = Cluster::prepared(&vec![BOTH; nodes], &[&usual, own].concat());
        let catalogs = Vec::from_iter((0..nodes).map(|_| Port::reserve()));
        for (id, port) in (1..).zip(&catalogs) {
            cluster.node(id).set(REGISTRY.0, &format!("127.0.0.1:{}", port.number()));
        }
        prepare(&mut cluster);
        cluster.begin();
        Warehouse { user: User::of(&cluster.bootstrap()), cluster, catalogs, store }
    }

    #[track_caller]
    fn sh(&self, script: &str) -> String {
        shell(&self.user, script)
    }

    /// The status and the body. `login` is empty, or `user:password`.
    fn request(&self, login: &str, method: &str, path: &str) -> (u16, Value) {
        let mut stream = TcpStream::connect(("127.0.0.1", self.catalogs.last().unwrap().number())).unwrap();
        let basic = format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(login));
        let headers =
            format!("Host: localhost\r\nConnection: close\r\n{}", if login.is_empty() { "" } else { &basic });
        write!(stream, "{method} /iceberg/v1/{path} HTTP/1.1\r\n{headers}\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        (head.split(' ').nth(1).unwrap().parse().unwrap(), serde_json::from_str(body).unwrap())
    }

    /// The rows that a query of `namespace.table` would see, or the catalog's status and message.
    fn rows_for(&self, login: &str, table: &str) -> Result<u64, (u16, String)> {
        let (namespace, name) = table.split_once('.').unwrap();
        let (status, body) = self.request(login, "GET", &format!("namespaces/{namespace}/tables/{name}"));
        if status != 200 {
            return Err((status, body["error"]["message"].as_str().unwrap().into()));
        }
        let current = body["metadata"]["snapshots"].as_array().unwrap().last().unwrap();
        Ok(current["summary"]["total-records"].as_str().unwrap().parse().unwrap())
    }

    #[track_caller]
    fn rows(&self, table: &str) -> u64 {
        self.rows_for("", table).unwrap()
    }

    /// The row of `drave table show`.
    fn shown(&self, table: &str) -> Value {
        serde_json::from_str(&self.user.drave(&format!("table show {table} -o json")).ok()).unwrap()
    }

    /// Makes all requests for tables fail, as a revoked permission would, until the result is dropped.
    fn break_store(&self) -> BrokenStore {
        let path = self.store.path().join("tables");
        std::fs::create_dir_all(&path).unwrap();
        std::fs::rename(&path, path.with_extension("away")).unwrap();
        std::fs::write(&path, "").unwrap();
        BrokenStore(path)
    }

    fn table_directories(&self) -> Vec<PathBuf> {
        let entries = self.store.path().join("tables").read_dir().unwrap();
        entries.map(|entry| entry.unwrap().path()).collect()
    }

    fn first_offset(&self, topic: &str) -> u64 {
        let shown = self.user.drave(&format!("topic show {topic} -o json")).ok();
        serde_json::from_str::<Value>(shown.lines().next().unwrap()).unwrap()["start"].as_u64().unwrap()
    }
}

struct BrokenStore(PathBuf);

impl Drop for BrokenStore {
    fn drop(&mut self) {
        let path = &self.0;
        let _ = std::fs::remove_file(path).and_then(|()| std::fs::rename(path.with_extension("away"), path));
    }
}
