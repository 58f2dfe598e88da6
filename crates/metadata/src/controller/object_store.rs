//! The tokens, the lease and the backups in the object store, and the creation of topics whose records are there.

use super::delete_topics::deletion;
use super::mirrors::new_epochs;
use super::{ApiError, Command, CreateTopics, Decision, Inputs, ItemResult, NewTopic};
use crate::change::{BackupPauses, Change, ConfigSet, StoreToken, TopicLoad, TopicLoadSet, TopicOrigin};
use crate::image::{ConfigResource, MetadataImage};
use crate::principals::ConfigRequester;
use crate::queue_records;
use common::backup_catalog::{BackupCatalog, BackupErasure, BackupEvent};
use common::store_lease::{LeaseEvent, StoreLease};
use common::types::{BrokerId, ErrorCode, LeaderEpoch, Offset, Uuid, Wall};
use config::Overrides;
use config::{BACKUP_ALL_TOPICS, BrokerConfig};
use serde::{Deserialize, Serialize};
use std::ops::Range;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RenewStoreToken {
    pub broker: BrokerId,
    /// The broker's token in the store.
    pub stored: Option<Uuid>,
}

impl Command for RenewStoreToken {
    /// The token to store. `None` if this cluster has not issued the stored one.
    type Answer = Option<Uuid>;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Option<Uuid>> {
        let known = image.store_tokens.get(&self.broker);
        if self.stored != known.map(|known| known.current) {
            // A write of the current token may still arrive, so it is not replaced before the store has it.
            let unwritten = known.filter(|known| self.stored.is_none() || self.stored == known.previous);
            return Ok((vec![], unwritten.map(|known| known.current)));
        }
        let (store_id, current) =
            (image.store_id().unwrap_or_else(&mut inputs.fresh_id), (inputs.fresh_id)());
        let token = StoreToken { store_id, broker: self.broker, current, previous: self.stored };
        let mut changes = vec![Change::StoreTokenSet(token)];
        if image.store_id().is_none() {
            changes.extend(edit_backups(image, |catalog| catalog.pins_by_default = true));
        }
        Ok((changes, Some(current)))
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecordLeaseEvent(pub LeaseEvent);

impl Command for RecordLeaseEvent {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, _: &mut Inputs<'_>) -> Decision<()> {
        let registered = image.brokers.iter().map(|broker| (broker.id, broker.incarnation)).collect();
        Ok((edit_lease(image, |lease| lease.apply(self.0, &registered)), ()))
    }
}

pub(super) fn edit_lease(image: &MetadataImage, edit: impl FnOnce(&mut StoreLease)) -> Vec<Change> {
    let mut lease = StoreLease::clone(&image.store_lease);
    edit(&mut lease);
    if lease == *image.store_lease { vec![] } else { vec![Change::StoreLeaseChanged(Box::new(lease))] }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecordBackupEvent(pub BackupEvent);

impl Command for RecordBackupEvent {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, _: &mut Inputs<'_>) -> Decision<()> {
        // Two brokers can find at the same time that no backup is running.
        if let BackupEvent::Begun(new) = &self.0
            && image.backup_beside(new.broker).is_some()
        {
            return Ok((vec![], ()));
        }
        let change = edit_backups(image, |catalog| {
            catalog.apply(self.0.clone());
            catalog.formerly_tiered.retain(|topic| image.topics.is_kept(*topic));
        });
        Ok((Vec::from_iter(change), ()))
    }
}

fn edit_backups(image: &MetadataImage, edit: impl FnOnce(&mut BackupCatalog)) -> Option<Change> {
    let mut catalog = BackupCatalog::clone(&image.backups);
    edit(&mut catalog);
    (catalog != *image.backups).then(|| Change::BackupsChanged(Box::new(catalog)))
}

/// Erases the topics that `changes` delete from all backups. Their settings do not prove that they were never tiered.
pub(super) fn erase_deleted(image: &MetadataImage, changes: &[Change], now: Wall) -> Option<Change> {
    if image.backups.last_number == 0 {
        return None;
    }
    // Numbers follow the clock, so this also covers the backups that are not adopted yet.
    let through = image.backups.last_number.max(now.unix_ms().unsigned_abs());
    edit_backups(image, |catalog| {
        for change in changes {
            if let Change::TopicDeleted(deleted) = change {
                catalog.add_erasure(BackupErasure { topic: deleted.id, through, before: Offset::MAX }, false);
            }
        }
    })
}

/// Creates a topic with the id under which its records have been copied. May be repeated.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateFromBackup {
    /// Its settings may include the records of a queue.
    pub topic: NewTopic,
    pub requester: Option<ConfigRequester>,
    pub origin: TopicOrigin,
    /// The first one of all partitions. Above those of the restored records.
    pub leader_epoch: LeaderEpoch,
    pub validate_only: bool,
}

impl Command for CreateFromBackup {
    type Answer = ItemResult<()>;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<ItemResult<()>> {
        let CreateFromBackup { mut topic, requester, origin, leader_epoch, validate_only } = self.clone();
        if image.topics.is_kept(origin.topic) {
            return Ok((vec![], Ok(())));
        }
        let resource = ConfigResource::topic(&topic.name);
        let records = topic.configs.extract_if(.., |(key, _)| queue_records::is_record(key));
        let records = Overrides::from_iter(records.filter_map(|(key, value)| Some((key, value?))));
        let create =
            CreateTopics { topics: vec![topic], validate_only, requester: requester.map(Into::into) };
        let (mut changes, answers) =
            create.decide(image, &mut Inputs { fresh_id: &mut || origin.topic, ..*inputs })?;
        for change in &mut changes {
            if let Change::PartitionChanged(new) = change {
                new.partition.leader_epoch = leader_epoch;
            }
        }
        // The original may have had a topic with the name of a group.
        changes
            .retain(|it| !matches!(it, Change::ConfigSet(set) if set.key == queue_records::RESERVED_NAMES));
        if !changes.is_empty() {
            changes.extend(super::configs::differences(&resource, &Overrides::new(), &records));
            changes.push(Change::TopicOriginSet(origin));
        }
        Ok((changes, answers.into_iter().try_for_each(|(_, outcome)| outcome.map(drop).map_err(with_remedy))))
    }
}

/// Begins or ends a restore that writes to the disks. May be repeated.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum LoadTopic {
    /// Like `BeginVerifying`, with [`TopicLoad::Running`]. Only 0.8.0 sends it, before its cluster is lifted.
    Begin(Box<CreateFromBackup>),
    Finish {
        topic: Uuid,
        has_losses: bool,
    },
    /// Creates the topic read-only, with [`TopicLoad::Verifying`].
    BeginVerifying(Box<CreateFromBackup>),
    /// Moves on to [`TopicLoad::Salvaging`].
    Salvage(Uuid),
    /// Deletes the topic for good, unless its restore has finished. No application has written to it, so it needs no
    /// protection.
    Abandon(Uuid),
}

impl Command for LoadTopic {
    type Answer = ItemResult<()>;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<ItemResult<()>> {
        let set = |topic, load| Change::TopicLoadSet(TopicLoadSet { topic, load });
        let mut begin = |create: &CreateFromBackup, load| {
            let (mut changes, outcome) = create.decide(image, inputs)?;
            changes.extend((!changes.is_empty()).then(|| set(create.origin.topic, load)));
            Ok((changes, outcome))
        };
        match *self {
            LoadTopic::Begin(ref create) => begin(create, TopicLoad::Running),
            LoadTopic::BeginVerifying(ref create) => begin(create, TopicLoad::Verifying),
            LoadTopic::Salvage(topic) => {
                let verifying = image.topics.by_id(topic).filter(|it| it.load == Some(TopicLoad::Verifying));
                Ok((Vec::from_iter(verifying.map(|_| set(topic, TopicLoad::Salvaging))), Ok(())))
            }
            LoadTopic::Abandon(topic) => {
                let unfinished = image.topics.by_id(topic).filter(|topic| topic.is_loading());
                Ok((unfinished.map_or(vec![], |topic| deletion(topic, image)), Ok(())))
            }
            LoadTopic::Finish { topic, has_losses } => match image.topics.by_id(topic) {
                None => Ok((vec![], Err(ErrorCode::UnknownTopicId.into()))),
                Some(found) if !found.is_loading() => Ok((vec![], Ok(()))),
                Some(found) => {
                    let load = if has_losses { TopicLoad::Partial } else { TopicLoad::Complete };
                    Ok((new_epochs(found).chain([set(topic, load)]).collect(), Ok(())))
                }
            },
        }
    }
}

/// Adds a time in which the cluster was down. May be repeated.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PauseBackups(pub Range<i64>);

impl Command for PauseBackups {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, _: &mut Inputs<'_>) -> Decision<()> {
        let oldest = image.backups.stored().map(|(_, record)| record.time).min().unwrap_or(i64::MAX);
        let (mut pauses, mut added) = (image.backup_pauses.0.clone(), self.0.clone());
        while let Some(last) = pauses.pop_if(|last| last.end >= added.start) {
            added = last.start.min(added.start)..last.end.max(added.end);
        }
        pauses.push(added);
        pauses.retain(|pause| pause.end > oldest);
        let is_new = pauses != image.backup_pauses.0;
        Ok((Vec::from_iter(is_new.then_some(Change::BackupsPaused(BackupPauses(pauses)))), ()))
    }
}

/// For the entry that lifts a cluster from below `drave.version` 8. Uploads cost money, so a cluster that uses a store
/// has to ask for more. Without the setting, its backups would also begin to keep deleted records.
pub(super) fn keep_backup_coverage(image: &MetadataImage, config: &BrokerConfig) -> Option<Change> {
    let resource = ConfigResource::all_brokers();
    let is_chosen = config.is_set(BACKUP_ALL_TOPICS)
        || image.configs.of(&resource).is_some_and(|own| own.contains_key(BACKUP_ALL_TOPICS));
    let set = ConfigSet { resource, key: BACKUP_ALL_TOPICS.into(), value: "false".into() };
    (image.store_id().is_some() && !is_chosen).then_some(Change::ConfigSet(set))
}

fn with_remedy(mut error: ApiError) -> ApiError {
    if error.code == ErrorCode::InvalidConfig {
        error.message = format!(
            "{}. To get the records back, restore this topic with --topic, and change its settings with --config \
             or its name with --as.",
            error.message.trim_end_matches('.')
        );
    }
    error
}

#[cfg(test)]
mod tests {
    use super::super::Policy;
    use super::*;
    use crate::change::BrokerRegistration;
    use common::backup_catalog::RunningBackup;
    use common::types::Now;

    fn renew(image: &mut MetadataImage, stored: Option<Uuid>) -> Option<Uuid> {
        submit(image, RenewStoreToken { broker: BrokerId(1), stored })
    }

    /// A cluster that has used its store at `drave.version` 6.
    fn with_store() -> MetadataImage {
        let token =
            StoreToken { store_id: Uuid::max(), broker: BrokerId(1), current: Uuid::max(), previous: None };
        let mut image = MetadataImage::default();
        image.apply_all(&[Change::StoreTokenSet(token)]).unwrap();
        image
    }

    fn submit<C: Command>(image: &mut MetadataImage, command: C) -> C::Answer {
        let policy = Policy { config: BrokerConfig::default(), max_partitions_per_request: 1 };
        let mut inputs = Inputs {
            term_age: std::time::Duration::MAX,
            voters: 1,
            now: Now::default(),
            expiry_time: Now::default().wall,
            index: 1,
            seed: 0,
            fresh_id: &mut Uuid::new_v4,
            policy: &policy,
        };
        let (changes, answer) = command.decide(image, &mut inputs).unwrap();
        image.apply_all(&changes).unwrap();
        answer
    }

    #[test]
    fn a_backup_does_not_interrupt_that_of_a_live_broker() {
        let mut image = MetadataImage::default();
        let first = BrokerRegistration { fenced: false, ..BrokerRegistration::example(1) };
        image.apply_all(&[Change::BrokerRegistered(first)]).unwrap();
        let begun = |number, broker| {
            BackupEvent::Begun(RunningBackup { number, broker: BrokerId(broker), is_pinned: true })
        };
        for (event, running) in [
            (begun(1, 1), Some(1)),
            (begun(2, 2), Some(1)),
            (BackupEvent::Abandoned(1), None),
            (begun(3, 2), Some(3)),
            (begun(4, 1), Some(4)),
        ] {
            submit(&mut image, RecordBackupEvent(event));
            assert_eq!(image.backups.running.map(|running| running.number), running);
        }
    }

    #[test]
    fn only_a_cluster_without_earlier_backups_pins_by_default() {
        let mut new = MetadataImage::default();
        renew(&mut new, None);
        assert!(new.backups.pins_by_default);

        let mut lifted = with_store();
        renew(&mut lifted, Some(Uuid::max()));
        assert!(!lifted.backups.pins_by_default);
    }

    #[test]
    fn only_a_cluster_with_a_store_and_without_a_choice_keeps_its_coverage() {
        let config = BrokerConfig::default();
        assert_eq!(keep_backup_coverage(&MetadataImage::default(), &config), None);

        let mut image = with_store();
        let Some(Change::ConfigSet(set)) = keep_backup_coverage(&image, &config) else {
            panic!("the coverage is not kept");
        };
        assert_eq!(set.value, "false");

        image.apply_all(&[Change::ConfigSet(ConfigSet { value: "true".into(), ..set })]).unwrap();
        assert_eq!(keep_backup_coverage(&image, &config), None);
    }

    #[test]
    fn a_copy_of_the_cluster_does_not_know_later_tokens() {
        let mut image = MetadataImage::default();
        let first = renew(&mut image, None);
        let mut copy = MetadataImage::default();
        copy.apply_all(&Vec::from_iter(image.to_changes())).unwrap();
        let second = renew(&mut image, first);
        assert_eq!(renew(&mut image, first), second, "the write has failed");
        assert_eq!((renew(&mut copy, second), copy.store_id()), (None, image.store_id()));
        assert_eq!(renew(&mut copy, None), first, "an operator has deleted the object");
    }
}
