//! `drave debug`

use crate::operations::target::ClusterArgs;
use crate::operations::{features, health, nodes, settings, topics};
use crate::terminal::error::CommandError;
use crate::terminal::layout::UNLIMITED;
use crate::terminal::output::{Table, tell};
use bytes::Bytes;
use clap::{Args, Subcommand};
use client::{ClientError, ClusterClient, ConfigOwner, Destination};
use common::seam::Clock;
use regex::Regex;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use storage::compress::{Codec, Compression, compress};
use storage::disk::FILE_MODE;
use tar::{Builder, Header};
use transport::wire::tagged;

/// The settings of a topic take about 10 kB.
const TOPICS_PER_REQUEST: usize = 1000;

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
    /// Archives a cluster's problems, topics, settings, metrics and logs for a bug report, omitting secrets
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
        let mut bundle = Bundle { archive: Builder::new(vec![]), missing: vec![] };
        bundle.add_cluster(&mut cluster).await?;
        for node in cluster.brokers.keys().copied().collect::<Vec<_>>() {
            bundle.add_node(&mut cluster, node).await?;
        }
        let archive = compress(Compression::from(Codec::Gzip), Bytes::from(bundle.archive.into_inner()?));
        create(&file)?.write_all(&archive.map_err(io::Error::other)?)?;
        let file = file.display();
        tell(&format!("{file} contains topic, user and host names: review it before sharing it"))?;
        match bundle.missing.first() {
            Some(first) => Err(CommandError::Refused(format!(
                "{file} was written, but {} of its reports failed, including {first}",
                bundle.missing.len()
            ))),
            None => Ok(()),
        }
    }
}

fn create(file: &Path) -> Result<File, CommandError> {
    File::options().write(true).create_new(true).mode(FILE_MODE).open(file).map_err(|error| {
        match error.kind() {
            io::ErrorKind::AlreadyExists => {
                CommandError::Refused(format!("{} already exists: choose another file name", file.display()))
            }
            _ => CommandError::Refused(format!("cannot create {}: {error}", file.display())),
        }
    })
}

/// An archive of texts.
struct Bundle {
    archive: Builder<Vec<u8>>,
    /// The reports that could not be collected, with the reasons.
    missing: Vec<String>,
}

impl Bundle {
    async fn add_cluster(&mut self, cluster: &mut ClusterClient) -> io::Result<()> {
        self.add(
            "problems.txt",
            health::problems(cluster).await.map(|found| health::report(&found, UNLIMITED)),
        )?;
        self.add_table("nodes.txt", nodes::list(cluster).await)?;
        let features = cluster.features(Destination::Any).await;
        self.add_table("features.txt", features.map(|found| features::table(found.features)))?;
        let topics = match cluster.all_topics().await {
            Ok(topics) => topics,
            Err(error) => return self.add("topics.txt", Err(error)),
        };
        let names: Vec<String> = topics.into_iter().map(|topic| topic.name).collect();
        let described = topics::show(cluster, &names).await;
        if let Ok((_, Some(problem))) = &described {
            self.missing.push(format!("topics.txt: {problem}"));
        }
        self.add_table("topics.txt", described.map(|(table, _)| table))?;
        for page in names.chunks(TOPICS_PER_REQUEST) {
            let failed =
                |error: ClientError| page.iter().map(|name| (name.clone(), Err(error.clone()))).collect();
            for (name, configs) in cluster.each_config(ConfigOwner::Topic, page).await.unwrap_or_else(failed)
            {
                self.add_table(
                    &format!("topics/{name}.txt"),
                    configs.map(|it| settings::table_of(it, false)),
                )?;
            }
        }
        Ok(())
    }

    async fn add_node(&mut self, cluster: &mut ClusterClient, node: i32) -> io::Result<()> {
        let settings = settings::show(cluster, ConfigOwner::Node, node.to_string(), false).await;
        self.add_table(&format!("node-{node}/settings.txt"), settings)?;
        for name in [tagged::LOG, tagged::METRICS, tagged::DELAYS] {
            let report = cluster.report(node, name).await;
            let report =
                report.map(|report| report.unwrap_or("this node does not provide this report\n".into()));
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
        let text = text.unwrap_or_else(|error| {
            self.missing.push(format!("{name}: {error}"));
            format!("{error}\n")
        });
        let text = without_url_secrets(&text);
        let mut header = Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(Clock::wall().unix_ms().max(0) as u64 / 1000);
        self.archive.append_data(&mut header, format!("{FOLDER}/{name}"), text.as_bytes())
    }
}

/// Hides the user information and the query of each URL. Either can hold a password or a token.
fn without_url_secrets(text: &str) -> String {
    static URL: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"://[^ \t\n]+").expect("a valid pattern"));
    let hide = |url: &regex::Captures<'_>| {
        let rest = &url[0]["://".len()..];
        // Passwords are not always percent-encoded, so they can contain any delimiter.
        let start = rest.rfind('@').map_or(0, |at| at + 1);
        let end = rest.find('?').unwrap_or(rest.len());
        let Some(address) = rest.get(start..end) else { return "://[hidden]".to_owned() };
        let user = if start > 0 { "[hidden]@" } else { "" };
        let query = if end < rest.len() { "?[hidden]" } else { "" };
        format!("://{user}{address}{query}")
    };
    URL.replace_all(text, hide).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_lose_their_secrets() {
        for (text, expected) in [
            ("url https://al:p@s/s@idp/token STATIC", "url https://[hidden]@idp/token STATIC"),
            ("https://idp/token?client_secret=s\nnext", "https://idp/token?[hidden]\nnext"),
            ("https://idp/?user=al@shop&password=s", "https://[hidden]"),
            ("PLAINTEXT://a:1,SSL://b:2 1@a:3", "PLAINTEXT://a:1,SSL://b:2 1@a:3"),
        ] {
            assert_eq!(without_url_secrets(text), expected);
        }
    }
}
