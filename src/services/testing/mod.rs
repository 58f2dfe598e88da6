//! Fixtures for the tests of services.

use common::seam::Clock;
use common::types::{BrokerId, Uuid};
use config::BrokerConfig;
use metadata::change::{ConfigResource, ConfigSet};
use metadata::controller::Policy;
use metadata::{Change, ControllerEnv, Metadata, MetadataEntry, MetadataMachine, SingleController};
use raft::{DiskExecutor, LogPosition, Quorum, QuorumSettings, StateMachine};
use std::sync::Arc;
use storage::disk::fault::FaultDisk;

/// Metadata that only the test changes. Its quorum never forms.
pub struct ScriptedMetadata {
    pub metadata: Metadata,
    machine: MetadataMachine,
}

impl ScriptedMetadata {
    pub async fn start() -> ScriptedMetadata {
        let settings = QuorumSettings { executor: DiskExecutor::Inline, ..QuorumSettings::new(1, "/meta") };
        let (disk, unused) = (Arc::new(FaultDisk::new(1)), Box::new(MetadataMachine::new().0));
        let quorum = Quorum::start(settings, disk, unused, raft::NoPeers).await.unwrap();
        let policy = Policy { config: BrokerConfig::default(), max_partitions_per_request: 1 };
        let env =
            ControllerEnv { node: BrokerId(1), policy, clock: Clock::start(), fresh_id: Box::new(Uuid::nil) };
        let (machine, images) = MetadataMachine::new();
        ScriptedMetadata {
            metadata: Metadata::start(quorum, images, env, Arc::new(SingleController)),
            machine,
        }
    }

    /// Publishes the image after one more entry.
    pub fn apply(&mut self, changes: Vec<Change>) {
        let predecessor = self.metadata.image().last_entry;
        let at = LogPosition { term: 1, index: predecessor + 1 };
        self.machine.apply(at, &MetadataEntry { term: at.term, predecessor, changes }.encode());
        assert_eq!(self.metadata.image().last_entry, at.index, "{:?}", self.metadata.failure().borrow());
    }

    pub fn set(&mut self, resource: ConfigResource, key: &str, value: &str) {
        self.apply(vec![Change::ConfigSet(ConfigSet { resource, key: key.into(), value: value.into() })]);
    }
}
