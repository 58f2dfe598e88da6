//! The lift: a cluster below `drave.version` 10 gets that level before a node of this release serves in it.
//!
//! Older releases stop when they see the level, so it is committed only while none of them runs. Each starting node
//! asks the other members, and stops itself if it finds one. A controller of this release decides nothing before the
//! lift, and adds it to its first entry. A controller of 0.8.0 gets an ordinary `UpdateFeatures`.

use super::member_address::MemberAddress;
use super::quorum_admin::QuorumAdmin;
use common::types::BrokerId;
use futures_util::future::join_all;
use metadata::controller::{FeatureUpdate, UpdateDirection, UpdateFeatures};
use metadata::features::{self, OLDEST_LEVEL};
use metadata::{Metadata, MetadataImage};
use raft::{Quorum, QuorumStatus};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use thiserror::Error;
use tokio::time::{Instant, sleep, timeout};

/// A silent node that may have an older release counts as stopped after this time. A running broker has then had
/// several chances to connect to a controller that has just started.
const SILENCE: Duration = Duration::from_secs(10);
/// For a member's answer, and for the controller's.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Between two rounds of questions.
const ROUND_INTERVAL: Duration = Duration::from_millis(200);
/// Between two log lines about the same wait.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// The reasons why a node cannot take part in its cluster.
#[derive(Debug, Error)]
pub enum LiftError {
    #[error(
        "node {0} runs a release before 0.8.0, beside which this release cannot run. Start this node with that \
         release for now. Then upgrade all nodes to 0.8.0 first, or stop all nodes, copy their directories, and start \
         this release"
    )]
    OlderNode(BrokerId),
    #[error(
        "this node has last run a release before 0.8.0, and the active controller runs 0.8.0. Start this node with \
         0.8.0 first, and then with this release"
    )]
    SkippedRelease,
}

/// The answers of the members in one round.
struct Answers {
    /// The highest `drave.version` of each node that has answered.
    levels: BTreeMap<BrokerId, i16>,
    voters: BTreeSet<BrokerId>,
}

impl Answers {
    async fn collect(admin: &QuorumAdmin, status: &QuorumStatus) -> Answers {
        let ask = async |(member, address): (&u64, &String)| {
            let node = MemberAddress::node_of(address)?;
            Some((node, admin.highest_level_of(*member, ANSWER_TIMEOUT).await?))
        };
        let mut asked = vec![];
        for member in status.voters.iter().chain(&status.learners) {
            asked.push(ask(member));
        }
        let levels = join_all(asked).await.into_iter().flatten().collect();
        let voters = status.voters.values().filter_map(|at| MemberAddress::node_of(at)).collect();
        Answers { levels, voters }
    }

    fn older_node(&self) -> Option<BrokerId> {
        self.levels.iter().find(|(_, level)| **level < OLDEST_LEVEL).map(|(node, _)| *node)
    }

    /// The nodes that have not answered, and may be running an older release.
    fn missing(&self, image: &MetadataImage, me: BrokerId) -> Vec<BrokerId> {
        let mut nodes = self.voters.clone();
        for broker in image.brokers.iter() {
            if broker.fenced || features::supports_oldest_level(&broker.features) {
                nodes.remove(&broker.id);
            } else {
                nodes.insert(broker.id);
            }
        }
        nodes.into_iter().filter(|node| *node != me && !self.levels.contains_key(node)).collect()
    }
}

/// The state of one node's attempts.
struct Lift<'a> {
    me: BrokerId,
    admin: &'a QuorumAdmin,
    metadata: &'a Metadata,
    begun: Instant,
    /// The last reason for waiting that was logged, and its time.
    reported: Option<(String, Instant)>,
}

/// Returns once the cluster is formed, and has at least [`OLDEST_LEVEL`].
pub async fn lift(
    me: BrokerId,
    quorum: &Quorum,
    admin: &QuorumAdmin,
    metadata: &Metadata,
) -> Result<(), LiftError> {
    let mut images = metadata.watch();
    let is_formed = images.wait_for(|image| image.cluster_id.is_some()).await.is_ok();
    if !is_formed || !features::needs_lift(&metadata.image()) {
        return Ok(());
    }
    // The level of an image that is still catching up proves nothing.
    quorum.agreement().await;
    let found = metadata.image().drave_version();
    let mut lift = Lift { me, admin, metadata, begun: Instant::now(), reported: None };
    tokio::select! {
        biased;
        _ = images.wait_for(|image| !features::needs_lift(image)) => {}
        error = lift.repeat_attempts() => return Err(error),
    }
    if found < OLDEST_LEVEL {
        tracing::info!(
            "drave.version was raised from {found} to {OLDEST_LEVEL}; releases before 0.8.0 no longer start in this \
             cluster"
        );
    }
    Ok(())
}

impl Lift<'_> {
    /// Success shows in the image.
    async fn repeat_attempts(&mut self) -> LiftError {
        loop {
            if let Err(error) = self.attempt().await {
                return error;
            }
            sleep(ROUND_INTERVAL).await;
        }
    }

    async fn attempt(&mut self) -> Result<(), LiftError> {
        let status = self.metadata.status().borrow().clone();
        let answers = Answers::collect(self.admin, &status).await;
        if let Some(node) = answers.older_node() {
            return Err(LiftError::OlderNode(node));
        }
        let missing = answers.missing(&self.metadata.image(), self.me);
        if !missing.is_empty() && self.begun.elapsed() < SILENCE {
            self.report(format!(
                "no response from {}, which may still run a release before 0.8.0; a node that is silent for \
                 {SILENCE:?} counts as stopped",
                named(&missing)
            ));
            return Ok(());
        }
        self.metadata.permit_lift();
        let command = lift_command(&self.metadata.image());
        if let Ok(Ok(Err(refusal))) = timeout(ANSWER_TIMEOUT, self.metadata.submit(command)).await {
            self.explain_refusal(&refusal.message)?;
        }
        Ok(())
    }

    /// A controller of 0.8.0 also counts the registrations of stopped brokers.
    fn explain_refusal(&mut self, refusal: &str) -> Result<(), LiftError> {
        let image = self.metadata.image();
        if !features::needs_lift(&image) {
            return Ok(());
        }
        let older = image.brokers.iter().filter(|broker| !features::supports_oldest_level(&broker.features));
        let older: Vec<BrokerId> = older.map(|broker| broker.id).collect();
        if older.contains(&self.me) {
            return Err(LiftError::SkippedRelease);
        }
        match older.first() {
            Some(first) => self.report(format!(
                "the cluster still lists {} with a release before 0.8.0. Start such a broker with 0.8.0, or, if it \
                 will not return, remove it, as with `drave node remove {first}`",
                named(&older)
            )),
            None => self.report(format!("the controller has refused: {refusal}")),
        }
        Ok(())
    }

    fn report(&mut self, reason: String) {
        if let Some((last, time)) = &self.reported
            && *last == reason
            && time.elapsed() < REPORT_INTERVAL
        {
            return;
        }
        tracing::warn!("waiting to raise drave.version to {OLDEST_LEVEL}: {reason}");
        self.reported = Some((reason, Instant::now()));
    }
}

fn lift_command(image: &MetadataImage) -> UpdateFeatures {
    let upgrade = |(name, level): (&str, i16)| FeatureUpdate {
        name: name.to_owned(),
        level,
        direction: UpdateDirection::Upgrade,
    };
    let updates = features::lifted_levels(image).into_iter().map(upgrade).collect();
    // The running controllers have just answered.
    UpdateFeatures { updates, validate_only: false, controllers: vec![] }
}

/// As in `node 2, node 3`.
fn named(nodes: &[BrokerId]) -> String {
    nodes.iter().map(|node| format!("node {node}")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::{BrokerEpoch, Uuid};
    use metadata::change::{BrokerRegistration, Change, DRAVE_VERSION, SupportedFeature};

    /// Each broker has its id, its highest level, and whether it is fenced.
    fn image(brokers: &[(i32, i16, bool)]) -> MetadataImage {
        let register = |&(id, max, fenced): &(i32, i16, bool)| {
            Change::BrokerRegistered(BrokerRegistration {
                id: BrokerId(id),
                incarnation: Uuid::nil(),
                epoch: BrokerEpoch(1),
                listeners: vec![],
                rack: None,
                directories: vec![],
                features: vec![SupportedFeature { name: DRAVE_VERSION.into(), min: 1, max }],
                fenced,
                shutting_down: false,
                boot_id: String::new(),
                failed: vec![],
            })
        };
        let mut image = MetadataImage::default();
        image.apply_all(&Vec::from_iter(brokers.iter().map(register))).unwrap();
        image
    }

    fn answers(levels: &[(i32, i16)], voters: &[i32]) -> Answers {
        let levels = levels.iter().map(|(node, level)| (BrokerId(*node), *level)).collect();
        Answers { levels, voters: voters.iter().copied().map(BrokerId).collect() }
    }

    #[test]
    fn only_an_answer_shows_an_older_node() {
        assert_eq!(answers(&[(2, 10), (3, 11)], &[1, 2, 3, 4]).older_node(), None);
        assert_eq!(answers(&[(2, 10), (3, 9)], &[1, 2]).older_node(), Some(BrokerId(3)));
    }

    #[test]
    fn a_silent_node_is_missing_unless_it_is_known_to_be_stopped_or_new_enough() {
        let image = image(&[(1, 5, false), (2, 5, false), (3, 5, true), (4, 10, false), (5, 5, false)]);
        let missing = answers(&[(2, 11)], &[1, 2, 3, 4, 6]).missing(&image, BrokerId(1));
        assert_eq!(missing, [BrokerId(5), BrokerId(6)]);
    }
}
