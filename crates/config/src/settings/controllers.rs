//! Settings of the metadata quorum, and of the controller's own decisions.

use super::{SettingType, settings};
use crate::BrokerId;
use crate::key::{Key, flag, list, long};
use crate::read::{ConfigReader, dialable, invalid};
use crate::{HostPort, InvalidSetting, QuorumVoter};
use std::time::Duration;

settings! {
    /// The controllers of the cluster, and the balance of leaders.
    pub struct ControllerSettings {
        /// The voters of the controller quorum, as id@host:port. By default, this node is the only controller.
        voters: Vec<QuorumVoter> = list("controller.quorum.voters").default(""),
        /// The controller addresses used to discover the quorum if controller.quorum.voters is not set.
        bootstrap_servers: Vec<HostPort> = list("controller.quorum.bootstrap.servers").default(""),
        /// Whether a controller automatically joins the quorum as a voter. If it has lost its metadata directory, it
        /// also replaces its old voter entry.
        auto_join: bool = flag("controller.quorum.auto.join.enable").default("false"),
        /// Whether leadership automatically returns to the preferred replica once that replica is in sync.
        auto_leader_rebalance: bool = flag("auto.leader.rebalance.enable").default("true"),
        /// How often the controller checks for partitions that need a preferred leader election. It skips brokers
        /// that have started within the last minute, or within this interval if that is shorter.
        leader_imbalance_check_interval: Duration = long("leader.imbalance.check.interval.seconds")
            .default("300")
            .at_least(1),
    }
}

impl ControllerSettings {
    /// Between two rounds of preferred leader elections; `None` if they are disabled.
    pub fn leader_rebalance_interval(&self) -> Option<Duration> {
        self.auto_leader_rebalance.then_some(self.leader_imbalance_check_interval)
    }
}

impl SettingType for Vec<QuorumVoter> {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Vec<QuorumVoter>, InvalidSetting> {
        let voter = |item: &String| {
            let (id, address) = item.split_once('@')?;
            let id = id.trim().parse().ok().and_then(BrokerId::known)?;
            Some(QuorumVoter { id, address: dialable(address)? })
        };
        let items = read.list(name);
        items
            .iter()
            .map(|item| voter(item).ok_or_else(|| invalid(name, item, "a list of id@host:port")))
            .collect()
    }
}

impl SettingType for Vec<HostPort> {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Vec<HostPort>, InvalidSetting> {
        let items = read.list(name);
        items
            .iter()
            .map(|item| dialable(item).ok_or_else(|| invalid(name, item, "a list of host:port")))
            .collect()
    }
}
