//! Registration, fencing and shutdown of brokers.

use super::draft::Draft;
use super::isr_policy::default_min_insync;
use super::leadership::{settle_replicas_of, settle_started, settle_topics};
use super::object_store::edit_lease;
use super::{Command, Decision, Inputs, backup_recovery, check_epoch, releases, restore_topics};
use crate::MetadataImage;
use crate::change::*;
use crate::features;
use crate::image::{BrokerEndpoint, BrokerRegistration, SupportedFeature};
use common::types::{BrokerEpoch, BrokerId, ErrorCode, Uuid};
use serde::{Deserialize, Serialize};

/// Sets the cluster's id and first feature levels, unless it already has an id. The levels are the highest of the
/// controller that decides.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FormCluster {
    pub cluster_id: String,
    /// A placeholder that no controller reads. Those of 0.8.0 expect `users` at the third position.
    pub features: Vec<(String, i16)>,
    /// The first users.
    pub users: Vec<ScramUser>,
}

/// Registers a new process of a broker. It stays fenced until [`UnfenceBroker`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RegisterBroker {
    pub id: BrokerId,
    pub incarnation: Uuid,
    pub listeners: Vec<BrokerEndpoint>,
    pub rack: Option<String>,
    pub directories: Vec<Uuid>,
    pub features: Vec<SupportedFeature>,
    pub boot_id: String,
    pub start: PreviousShutdown,
    /// The directory epochs stored in the other directories.
    pub directory_epochs: Vec<(Uuid, BrokerEpoch)>,
    /// Directories that were copied since their last use.
    pub copied_directories: Vec<Uuid>,
}

/// Whether everything that the previous process had written is still there.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PreviousShutdown {
    /// These directories may lack records: the machine restarted before they were synced.
    Unclean(Vec<Uuid>),
    Clean,
}

impl From<Vec<Uuid>> for PreviousShutdown {
    /// From the list of directories that may lack records.
    fn from(unclean: Vec<Uuid>) -> PreviousShutdown {
        if unclean.is_empty() { PreviousShutdown::Clean } else { PreviousShutdown::Unclean(unclean) }
    }
}

/// The broker is ready: it has caught up with the metadata, recovered its logs and opened its partitions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UnfenceBroker {
    pub id: BrokerId,
    pub epoch: BrokerEpoch,
}

/// The broker has stopped or failed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FenceBroker {
    pub id: BrokerId,
    pub epoch: BrokerEpoch,
}

/// Begins a controlled shutdown: other brokers take over leadership while this one still serves. [`FenceBroker`] ends
/// it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BeginShutdown {
    pub id: BrokerId,
    pub epoch: BrokerEpoch,
}

/// Log directories have failed. The broker cannot use them until it restarts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DirectoriesFailed {
    pub id: BrokerId,
    pub epoch: BrokerEpoch,
    pub directories: Vec<Uuid>,
}

/// An operator removes a broker that will not return.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UnregisterBroker {
    pub id: BrokerId,
}

impl Command for FormCluster {
    /// The cluster's id: the proposed one, or an older one.
    type Answer = String;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<String> {
        if let Some(id) = &image.cluster_id {
            return Ok((Vec::new(), id.clone()));
        }
        let formed = Change::ClusterFormed(ClusterFormed { cluster_id: self.cluster_id.clone() });
        let levels = features::initial_levels();
        let features = levels.iter().map(|(name, level)| Change::feature_level(name, *level));
        let min_insync = default_min_insync(inputs.policy);
        let users = self.users.iter().cloned().map(Change::ScramUserSet);
        let changes = [formed].into_iter().chain(features).chain(min_insync).chain(users);
        Ok((changes.collect(), self.cluster_id.clone()))
    }
}

impl Command for RegisterBroker {
    /// The broker's epoch.
    type Answer = BrokerEpoch;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<BrokerEpoch> {
        if features::unsupported_level(image, &self.features).is_some() {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let previous = image.brokers.get(self.id);
        let mut epoch = BrokerEpoch(inputs.index as i64);
        if let Some(previous) = previous {
            if previous.incarnation == self.incarnation {
                return Ok((Vec::new(), previous.epoch));
            }
            if !previous.fenced && !self.shares_a_directory(previous) {
                return Err(ErrorCode::DuplicateBrokerRegistration);
            }
            epoch = epoch.max(BrokerEpoch(previous.epoch.0 + 1));
        }
        let mut draft = Draft::new(image);
        draft.add(vec![Change::BrokerRegistered(self.registration(epoch))]);
        // Also for a broker that is no longer registered, as it may still have replicas.
        let registered = previous.map(|previous| previous.epoch);
        let restored = self.restored(registered);
        if !restored.is_empty() {
            backup_recovery::skip_producer_ids(&mut draft);
        }
        let is_original = self.copied_directories.is_empty()
            && previous.is_some_and(|previous| self.shares_a_directory(previous));
        draft.add(edit_lease(image, |lease| lease.register(self.id, is_original)));
        if is_original {
            draft.add(Vec::from_iter(super::outdated_metadata::note_logs_in_use(image, self.id)));
        }
        let unclean = self.unclean(registered);
        settle_started(&mut draft, self.id, &unclean, &restored, inputs);
        restore_topics::distrust_replicas(&mut draft, self.id, &unclean, &restored);
        end_wait_for_brokers(image, &mut draft, inputs);
        Ok((draft.into_changes(), epoch))
    }
}

impl RegisterBroker {
    /// Directories that may lack acknowledged records, after a crash or after a restore from a backup. The latter have
    /// another directory epoch than `registered`, the epoch of the last registration. The broker itself cannot detect
    /// every restore, as its metadata may come from the same backup (KIP-966).
    fn unclean(&self, registered: Option<BrokerEpoch>) -> Vec<Uuid> {
        let mut unclean = match &self.start {
            PreviousShutdown::Clean => Vec::new(),
            PreviousShutdown::Unclean(unclean) => unclean.clone(),
        };
        unclean.extend(self.outdated(registered));
        unclean
    }

    fn outdated(&self, registered: Option<BrokerEpoch>) -> impl Iterator<Item = Uuid> {
        let outdated = self.directory_epochs.iter().filter(move |(_, epoch)| Some(*epoch) != registered);
        outdated.map(|(directory, _)| *directory)
    }

    /// Directories from a backup. A copy counts even with the registered epoch: the metadata may be a backup too.
    fn restored(&self, registered: Option<BrokerEpoch>) -> Vec<Uuid> {
        let outdated = self.outdated(registered).filter(|_| registered.is_some());
        outdated.chain(self.copied_directories.iter().copied()).collect()
    }

    /// Two live processes cannot lock the same directory. So if one is shared, the registered process has ended.
    fn shares_a_directory(&self, previous: &BrokerRegistration) -> bool {
        self.directories.iter().any(|id| previous.directories.contains(id))
    }

    fn registration(&self, epoch: BrokerEpoch) -> BrokerRegistration {
        let RegisterBroker { id, incarnation, listeners, rack, directories, features, boot_id, .. } =
            self.clone();
        let fenced = true;
        let shutting_down = false;
        BrokerRegistration {
            id,
            incarnation,
            epoch,
            listeners,
            rack,
            directories,
            features,
            fenced,
            shutting_down,
            boot_id,
            failed: Vec::new(),
        }
    }
}

impl Command for UnfenceBroker {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<()> {
        set_fenced(image, inputs, self.id, self.epoch, false)
    }
}

impl Command for FenceBroker {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<()> {
        set_fenced(image, inputs, self.id, self.epoch, true)
    }
}

impl Command for BeginShutdown {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<()> {
        check_epoch(image, self.id, self.epoch)?;
        if !image.brokers.is_active(self.id) {
            return Ok((Vec::new(), ()));
        }
        let mut draft = Draft::new(image);
        let change = BrokerFencingChanged { broker: self.id, fenced: false, shutting_down: true };
        draft.add(vec![Change::BrokerFencingChanged(change)]);
        settle_replicas_of(&mut draft, self.id, inputs);
        Ok((draft.into_changes(), ()))
    }
}

impl Command for DirectoriesFailed {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<()> {
        check_epoch(image, self.id, self.epoch)?;
        let Some(mut broker) = image.brokers.get(self.id).map(|broker| BrokerRegistration::clone(broker))
        else {
            return Err(ErrorCode::StaleBrokerEpoch);
        };
        let failed = broker.directories.extract_if(.., |directory| self.directories.contains(directory));
        let failed: Vec<Uuid> = failed.collect();
        if failed.is_empty() {
            return Ok((Vec::new(), ()));
        }
        broker.failed.extend(failed);
        let mut draft = Draft::new(image);
        draft.add(vec![Change::BrokerRegistered(broker)]);
        settle_replicas_of(&mut draft, self.id, inputs);
        Ok((draft.into_changes(), ()))
    }
}

impl Command for UnregisterBroker {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<()> {
        image.brokers.get(self.id).ok_or(ErrorCode::BrokerIdNotRegistered)?;
        let mut draft = Draft::new(image);
        draft.add(vec![Change::BrokerUnregistered(BrokerUnregistered { broker: self.id })]);
        settle_replicas_of(&mut draft, self.id, inputs);
        let held = image.topics.deletions_of(self.id);
        draft.add(
            held.map(|id| Change::DeletionConfirmed(DeletionConfirmed { id, broker: self.id })).collect(),
        );
        let released = releases::forget_broker(image, draft.image(), self.id);
        draft.add(released);
        draft.change_balancer(|state| _ = state.draining.remove(&self.id));
        end_wait_for_brokers(image, &mut draft, inputs);
        Ok((draft.into_changes(), ()))
    }
}

/// Elects leaders if the last awaited broker has just registered or left. Any partition may have waited for it.
fn end_wait_for_brokers(before: &MetadataImage, draft: &mut Draft, inputs: &Inputs<'_>) {
    if before.brokers.awaited().next().is_some() && draft.image().brokers.awaited().next().is_none() {
        settle_topics(draft, inputs, None);
    }
}

fn set_fenced(
    image: &MetadataImage,
    inputs: &Inputs<'_>,
    id: BrokerId,
    epoch: BrokerEpoch,
    fenced: bool,
) -> Decision<()> {
    check_epoch(image, id, epoch)?;
    if image.brokers.is_alive(id) != fenced {
        return Ok((Vec::new(), ()));
    }
    let mut draft = Draft::new(image);
    let change = BrokerFencingChanged { broker: id, fenced, shutting_down: false };
    draft.add(vec![Change::BrokerFencingChanged(change)]);
    settle_replicas_of(&mut draft, id, inputs);
    Ok((draft.into_changes(), ()))
}
