//! `drave disk`

use crate::operations::target::ClusterArgs;
use crate::terminal::duration::duration_text;
use crate::terminal::error::CommandError;
use crate::terminal::output::{Table, bytes};
use crate::terminal::screen::Screen;
use clap::Args;
use client::{ClientError, ClusterClient, ClusterTopic, ConfigOwner, DescribedLogDir, OffsetAt};
use common::seam::Clock;
use config::TopicPolicy;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The last two appear only with tiered topics.
const COLUMNS: &[&str] =
    &["topic", "size_bytes", "oldest_record_ms", "retention_ms", "remote_bytes", "upload_lag_bytes"];

#[derive(Clone, Debug, Args)]
pub struct DiskArgs {
    /// Shows only this node's log directories and replicas
    #[arg(long)]
    node: Option<i32>,
    /// The number of topics to list
    #[arg(short = 'n', long, value_name = "topics", default_value = "20")]
    count: usize,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl DiskArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let mut cluster = self.cluster.connect().await?;
        let mut screen = Screen::Terminal(self.cluster.output);
        self.perform(&mut cluster, &mut screen).await
    }

    pub(crate) async fn perform(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        let is_chosen = |node: &i32| self.node.is_none_or(|chosen| chosen == *node);
        let nodes: Vec<i32> = cluster.brokers.keys().copied().filter(is_chosen).collect();
        if let (Some(node), []) = (self.node, &*nodes) {
            return Err(CommandError::NotFound(format!("node {node} does not exist or is not running")));
        }
        let (mut headings, mut directories) = (vec![], vec![]);
        let mut remote: BTreeMap<String, [u64; 2]> = BTreeMap::new();
        let mut sizes: BTreeMap<String, u64> = BTreeMap::new();
        let mut silent = vec![];
        for node in nodes {
            let dirs = match cluster.log_dirs(node).await {
                // The other nodes do not know it yet.
                Err(error) if error.is_outage() && self.node.is_none() => {
                    headings.push(format!("node {node} is not responding"));
                    silent.push(node.to_string());
                    continue;
                }
                dirs => dirs?,
            };
            for dir in dirs {
                let cordon = if dir.is_cordoned { " (cordoned)" } else { "" };
                headings.push(format!("node {node}, {}{cordon}: {}", dir.path, space(&dir)));
                directories.push(figures(node, &dir));
                for replica in dir.replicas {
                    if let Some((uploaded, waiting)) = replica.remote {
                        let sums = remote.entry(replica.place.0.clone()).or_default();
                        *sums = [sums[0].saturating_add(uploaded), sums[1].saturating_add(waiting)];
                    }
                    *sizes.entry(replica.place.0).or_default() += replica.size.max(0) as u64;
                }
            }
        }
        let mut topics = cluster.all_topics().await?;
        topics.retain(|topic| sizes.contains_key(&topic.name));
        topics.sort_by_key(|topic| Reverse(sizes[&topic.name]));
        topics.truncate(self.count);
        let ages = oldest_records(cluster, &topics).await?;
        let names: Vec<String> = topics.into_iter().map(|topic| topic.name).collect();
        let mut table = Table::new(if remote.is_empty() { &COLUMNS[..4] } else { COLUMNS });
        headings.into_iter().for_each(|heading| table.add_heading(heading));
        table.add_fact("directories", directories.into());
        for (name, configs) in cluster.configs(ConfigOwner::Topic, &names).await? {
            let (size, age) = (sizes.get(&name).copied(), ages.get(&name).copied());
            let [uploaded, waiting] = [0, 1].map(|nth| remote.get(&name).map(|sums| sums[nth]).into());
            let settings = configs.into_iter().map(|config| (config.name, config.value));
            let [name, size, age, retention] =
                [name.into(), size.into(), age.into(), retention(settings).into()];
            if remote.is_empty() {
                table.push([name, size, age, retention]);
            } else {
                table.push([name, size, age, retention, uploaded, waiting]);
            }
        }
        if let Some(size) = cluster.backup_overview().await.and_then(|overview| overview.backup_only_bytes) {
            table.add_heading(format!(
                "object store: {} held only by backups, as of the last one",
                bytes(size)
            ));
        }
        screen.show(table)?;
        if silent.is_empty() {
            return Ok(());
        }
        screen.incomplete(format!("the sizes exclude nodes that are not responding: {}", silent.join(", ")))
    }
}

/// For the bars of the console.
fn figures(node: i32, dir: &DescribedLogDir) -> Value {
    json!({
        "node": node,
        "path": dir.path,
        "error": dir.error.map(|error| error.to_string()),
        "isCordoned": dir.is_cordoned,
        "logBytes": dir.replicas.iter().map(|replica| replica.size.max(0)).fold(0, i64::saturating_add),
        "total": dir.volume.map(|volume| volume.total),
        "free": dir.volume.map(|volume| volume.free),
        "minFree": dir.min_free,
        "fullInMs": dir.full_in_ms,
    })
}

fn space(dir: &DescribedLogDir) -> String {
    if let Some(error) = dir.error {
        return format!("offline, {error}");
    }
    let Some(volume) = dir.volume else { return "free space unknown".into() };
    let free = format!("{} of {} free", bytes(volume.free), bytes(volume.total));
    match dir.min_free {
        Some(min) if volume.free < min => {
            format!("{free}; records are rejected until free space reaches {}", bytes(min))
        }
        Some(min) => {
            let when =
                dir.full_in_ms.map(|ms| format!(", in about {} at the recent rate", duration_text(ms)));
            format!(
                "{free}; records are rejected if free space falls below {}{}",
                bytes(min),
                when.unwrap_or_default()
            )
        }
        None => free,
    }
}

/// The age of the oldest record of each topic in milliseconds.
async fn oldest_records(
    cluster: &mut ClusterClient,
    topics: &[ClusterTopic],
) -> Result<BTreeMap<String, u64>, ClientError> {
    let leaders: Vec<_> = topics.iter().flat_map(ClusterTopic::known_leaders).collect();
    let starts = cluster.offsets(&leaders, OffsetAt::Start).await?;
    let now = Clock::wall().unix_ms();
    let mut ages: BTreeMap<String, u64> = BTreeMap::new();
    for ((topic, _), time) in cluster.record_times(&leaders, &starts).await? {
        let oldest = ages.entry(topic).or_default();
        *oldest = (*oldest).max(now.saturating_sub(time).max(0) as u64);
    }
    Ok(ages)
}

/// The age at which records are deleted, in all tiers. `None` if age deletes none.
fn retention(settings: impl Iterator<Item = (String, Option<String>)>) -> Option<u64> {
    TopicPolicy::of_values(&settings.filter_map(|(key, value)| Some((key, value?))).collect()).retention.ms
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_time_is_shown_only_where_it_applies() {
        for (setting, expected) in [
            (("drave.queue.groups", ""), Some(100)),
            (("drave.queue.groups", "workers"), None),
            (("drave.schedule.target", "jobs"), None),
            (("cleanup.policy", "compact"), None),
            (("cleanup.policy", "compact,delete"), Some(100)),
            (("remote.storage.enable", "true"), Some(100)),
            (("retention.ms", "-1"), None),
        ] {
            let all =
                [("cleanup.policy", "delete"), ("retention.ms", "100"), ("local.retention.ms", "5"), setting];
            let described = all.into_iter().map(|(key, value)| (key.to_owned(), Some(value.to_owned())));
            assert_eq!(retention(described), expected, "{setting:?}");
        }
    }
}
