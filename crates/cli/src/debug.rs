//! `drave debug`

use super::config;
use super::error::CommandError;
use super::output::{Table, stderr};
use super::target::ClusterArgs;
use super::{feature, node, status, topic};
use crate::client::{ClusterClient, ConfigOwner, Destination};
use bytes::Bytes;
use clap::{Args, Subcommand};
use common::seam::Clock;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use storage::compress::{Codec, Compression, compress};
use tar::{Builder, Header};
use transport::wire::tagged;

/// The folder in the archive.
const FOLDER: &str = "drave-debug";

#[derive(Clone, Debug, Args)]
pub struct DebugArgs {
    #[command(subcommand)]
    action: DebugAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum DebugAction {
    /// Packs the problems, topics, settings, metrics and logs of a cluster for a bug report, without secrets
    Bundle {
        /// The archive to write
        #[arg(default_value = "drave-debug.tar.gz")]
        file: PathBuf,
    },
}

impl DebugArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let DebugAction::Bundle { file } = self.action;
        let mut cluster = self.cluster.connect().await?;
        let mut bundle = Bundle(Builder::new(vec![]));
        bundle.add_cluster(&mut cluster).await?;
        for node in cluster.brokers.keys().copied().collect::<Vec<_>>() {
            bundle.add_node(&mut cluster, node).await?;
        }
        let archive = compress(Compression::from(Codec::Gzip), Bytes::from(bundle.0.into_inner()?));
        create(&file)?.write_all(&archive.map_err(io::Error::other)?)?;
        let file = file.display();
        Ok(writeln!(stderr(), "{file} has names of topics, users and hosts: read it before you send it")?)
    }
}

fn create(file: &Path) -> Result<File, CommandError> {
    File::create_new(file).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => {
            CommandError::Refused(format!("{} exists already: name another file", file.display()))
        }
        _ => CommandError::Refused(format!("cannot create {}: {error}", file.display())),
    })
}

/// An archive of texts.
struct Bundle(Builder<Vec<u8>>);

impl Bundle {
    async fn add_cluster(&mut self, cluster: &mut ClusterClient) -> io::Result<()> {
        self.add_table("problems.txt", status::problems(cluster).await.map(|found| status::table(&found)))?;
        self.add_table("nodes.txt", node::list(cluster).await)?;
        let features = cluster.features(Destination::Any).await;
        self.add_table("features.txt", features.map(|found| feature::table(found.features)))?;
        let topics = cluster.all_topics().await.unwrap_or_default();
        let names: Vec<String> = topics.into_iter().map(|topic| topic.name).collect();
        self.add_table("topics.txt", topic::show(cluster, &names).await)?;
        for name in names {
            let settings = config::show(cluster, ConfigOwner::Topic, name.clone(), false).await;
            self.add_table(&format!("topics/{name}.txt"), settings)?;
        }
        Ok(())
    }

    async fn add_node(&mut self, cluster: &mut ClusterClient, node: i32) -> io::Result<()> {
        let settings = config::show(cluster, ConfigOwner::Node, node.to_string(), false).await;
        self.add_table(&format!("node-{node}/settings.txt"), settings)?;
        for name in [tagged::LOG, tagged::METRICS, tagged::DELAYS] {
            let report = cluster.report(node, name).await;
            let report = report.map(|report| report.unwrap_or("this node has no such report\n".into()));
            self.add(&format!("node-{node}/{name}.txt"), report)?;
        }
        Ok(())
    }

    fn add_table(&mut self, name: &str, table: Result<Table, impl Display>) -> io::Result<()> {
        match table {
            Ok(table) => self.add(name, Ok::<_, io::Error>(table.to_text()?)),
            Err(error) => self.add(name, Err(error)),
        }
    }

    /// An error is a part of the report, too: a node can be down, or the user lack a right.
    fn add(&mut self, name: &str, text: Result<String, impl Display>) -> io::Result<()> {
        let text = text.unwrap_or_else(|error| format!("{error}\n"));
        let mut header = Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(Clock::wall().unix_ms().max(0) as u64 / 1000);
        self.0.append_data(&mut header, format!("{FOLDER}/{name}"), text.as_bytes())
    }
}
