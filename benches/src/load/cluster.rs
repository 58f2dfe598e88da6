//! The roles in a cluster, and their changes.

use super::topics;
use super::wire::{Wire, accepted, name};
use anyhow::{Context, Result};
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{
    DescribeQuorumRequest, FindCoordinatorRequest, MetadataRequest, MetadataResponse, TopicName,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use transport::wire::text;

const TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy)]
pub struct Quorum {
    pub leader: i32,
    pub epoch: i32,
}

/// The metadata quorum, according to the first node that knows it. Kafka's Metadata response names a random controller.
pub fn quorum(nodes: &[String]) -> Option<Quorum> {
    let topic = TopicData::default().with_topic_name(name("__cluster_metadata"));
    let request = DescribeQuorumRequest::default()
        .with_topics(vec![topic.with_partitions(vec![PartitionData::default()])]);
    let ask = |node: &str| -> Result<Quorum> {
        let answer = Wire::with_timeout(node, TIMEOUT)?.ask(0, &request)?;
        let log = answer.topics.first().and_then(|topic| topic.partitions.first()).context("no quorum")?;
        accepted(log.error_code, "DescribeQuorum")?;
        Ok(Quorum { leader: log.leader_id.0, epoch: log.leader_epoch })
    };
    nodes.iter().find_map(|node| ask(node).ok().filter(|quorum| quorum.leader > 0))
}

/// Address of a group's coordinator, if it has one.
pub fn coordinator(wire: &mut Wire, group: &str) -> Result<Option<String>> {
    const VERSION: i16 = 3;
    let answer = wire.ask(VERSION, &FindCoordinatorRequest::default().with_key(text(group.to_owned())))?;
    Ok((answer.error_code == 0).then(|| format!("{}:{}", &*answer.host, answer.port)))
}

/// Changes of all partitions, as one node reports them.
#[derive(Default)]
struct Changes {
    latest: BTreeMap<(Option<TopicName>, i32), MetadataResponsePartition>,
    leader_epochs: u32,
    isr_shrinks: u32,
}

impl Changes {
    fn note(&mut self, answer: MetadataResponse) {
        for topic in answer.topics {
            for now in topic.partitions.into_iter().filter(|partition| partition.leader_epoch >= 0) {
                let key = (topic.name.clone(), now.partition_index);
                if let Some(before) = self.latest.get(&key) {
                    self.leader_epochs += (now.leader_epoch - before.leader_epoch).max(0) as u32;
                    self.isr_shrinks +=
                        u32::from(before.isr_nodes.iter().any(|id| !now.isr_nodes.contains(id)));
                }
                self.latest.insert(key, now);
            }
        }
    }
}

/// Polls the metadata of every node until it is dropped. A stalled node misses changes, so the highest count applies.
pub struct Watch(Vec<Arc<Mutex<Changes>>>);

impl Watch {
    pub fn start(nodes: &[String]) -> Watch {
        let watch = |node: String| {
            let changes = Arc::default();
            let shared = Arc::downgrade(&changes);
            std::thread::spawn(move || {
                while poll(&node, &shared).is_err() && shared.strong_count() > 0 {
                    std::thread::sleep(POLL_INTERVAL);
                }
            });
            changes
        };
        Watch(nodes.iter().cloned().map(watch).collect())
    }

    /// Counts leader epochs, and so includes a leader that came and went between two polls.
    pub fn leader_changes(&self) -> u32 {
        self.0.iter().map(|changes| changes.lock().leader_epochs).max().unwrap_or(0)
    }

    pub fn isr_shrinks(&self) -> u32 {
        self.0.iter().map(|changes| changes.lock().isr_shrinks).max().unwrap_or(0)
    }
}

fn poll(node: &str, changes: &Weak<Mutex<Changes>>) -> Result<()> {
    let mut wire = Wire::with_timeout(node, TIMEOUT)?;
    while let Some(changes) = changes.upgrade() {
        let answer = wire.ask(topics::METADATA, &MetadataRequest::default().with_topics(None))?;
        changes.lock().note(answer);
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::BrokerId;
    use kafka_protocol::messages::metadata_response::MetadataResponseTopic;

    #[test]
    fn skipped_epochs_and_replaced_followers_count_as_changes() {
        let mut changes = Changes::default();
        for (epoch, isr) in [(4, vec![1, 2, 3]), (4, vec![1, 2]), (4, vec![1, 3]), (6, vec![3, 2, 1])] {
            let isr = isr.into_iter().map(BrokerId).collect();
            let partition = MetadataResponsePartition::default().with_leader_epoch(epoch).with_isr_nodes(isr);
            let topic = MetadataResponseTopic::default().with_partitions(vec![partition]);
            changes.note(MetadataResponse::default().with_topics(vec![topic]));
        }
        assert_eq!((changes.leader_epochs, changes.isr_shrinks), (2, 2));
    }
}
