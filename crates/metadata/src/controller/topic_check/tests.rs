//! Takes every pair of features through every path of the controller.

use crate::change::{Change, ConfigSet, DeletionBegun, MirrorDefinition, TopicOrigin};
use crate::controller::scenarios::World;
use crate::controller::*;
use crate::image::ConfigResource;
use crate::principals::ConfigRequester;
use common::mirror::MirrorSource;
use common::types::{ErrorCode, LeaderEpoch, Uuid};
use config::TopicFeature::{self, *};
use config::{Compatibility, FeaturePair, Overrides};

const REMEDY: &str = "To get the records back";
const COMPACT_BY_DEFAULT: &str = "log.cleanup.policy=compact";

/// A cluster with an object store and a mirror, and the topic under test.
#[derive(Clone)]
struct Cluster {
    world: World,
    topic: &'static str,
}

fn values(text: &str) -> Overrides {
    let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn settings(features: &[TopicFeature]) -> Overrides {
    let text = |feature: &TopicFeature| match feature {
        Compaction => "cleanup.policy=compact",
        Queue => "drave.queue.groups=workers",
        Schedule => "drave.schedule.target=due",
        Tiering => "remote.storage.enable=true",
        SuspendedUploads => "remote.storage.enable=true remote.log.copy.disable=true",
        DeletionProtection => "drave.deletion.protection=true",
        SchemaValidation => "confluent.value.schema.validation=true",
        Table => "drave.table.value=text",
        ScheduleTarget | DeadLetters | Mirror | InternalName => "",
    };
    features.iter().map(text).flat_map(values).collect()
}

fn new_topic(name: &str, own: Overrides) -> NewTopic {
    let configs = own.into_iter().map(|(key, value)| (key, Some(value))).collect();
    NewTopic { name: name.into(), partitions: 1, replication_factor: 1, assignments: vec![], configs }
}

impl Cluster {
    fn without_mirror() -> Cluster {
        let mut world = World::default();
        for command in ["policy drave.remote.storage.url=file:///bucket", "register 1", "unfence 1"] {
            world.run(command);
        }
        Cluster { world, topic: "dlq.t" }
    }

    fn new() -> Cluster {
        let definition = MirrorDefinition {
            source: MirrorSource(Overrides::new()),
            source_cluster: "other".into(),
            options: Default::default(),
            owner: ConfigRequester { principal: "User:ann".into(), host: "::1".into() },
            is_paused: false,
            has_ended: false,
            promoted_topics: Default::default(),
            copied_acls: Default::default(),
        };
        let mut cluster = Cluster::without_mirror();
        cluster.edit_mirror(MirrorEdit::Define { old: None, new: Some(Box::new(definition)) }).unwrap();
        cluster
    }

    fn for_pair(&self, pair: [TopicFeature; 2]) -> Cluster {
        Cluster {
            world: self.world.clone(),
            topic: if pair.contains(&InternalName) { "__t" } else { self.topic },
        }
    }

    fn id(&self) -> Uuid {
        self.world.topic(self.topic).id
    }

    fn create(&mut self, name: &str, own: Overrides) -> ItemResult<()> {
        let command =
            CreateTopics { topics: vec![new_topic(name, own)], validate_only: false, requester: None };
        self.world.decide(command).unwrap().1.remove(0).1.map(drop)
    }

    fn set(&mut self, resource: ConfigResource, own: Overrides) -> ItemResult<()> {
        let set = |(key, value)| KeyChange { key, operation: ConfigOperation::Set, value: Some(value) };
        let resources = vec![ResourceChanges { resource, changes: own.into_iter().map(set).collect() }];
        self.world
            .decide(AlterConfigs { resources, validate_only: false, requester: None })
            .unwrap()
            .1
            .remove(0)
            .1
    }

    fn alter(&mut self, own: Overrides) -> ItemResult<()> {
        self.set(ConfigResource::topic(self.topic), own)
    }

    /// Bypasses the checks, as an earlier release may have done.
    fn store(&mut self, resource: &ConfigResource, own: Overrides) {
        let set = |(key, value)| Change::ConfigSet(ConfigSet { resource: resource.clone(), key, value });
        self.world.image.apply_all(&Vec::from_iter(own.into_iter().map(set))).unwrap();
    }

    fn edit_mirror(&mut self, edit: MirrorEdit) -> ItemResult<()> {
        self.world.decide(EditMirror { name: "m".into(), edits: vec![edit] }).unwrap().1.remove(0)
    }

    fn mirror(&mut self, settings: Overrides) -> ItemResult<()> {
        self.edit_mirror(MirrorEdit::AddTopic {
            name: self.topic.into(),
            source_topic: Uuid::nil(),
            partitions: 1,
            settings,
        })
    }

    /// Adds the roles among `features` that do not need the topic to exist.
    fn add_roles(&mut self, features: &[TopicFeature]) -> ItemResult<()> {
        let topic = self.topic;
        features.iter().try_for_each(|feature| match feature {
            ScheduleTarget => self.create("source", values(&format!("drave.schedule.target={topic}"))),
            DeadLetters => self.set(
                ConfigResource::group("g"),
                values(&format!("errors.deadletterqueue.topic.name={topic}")),
            ),
            _ => Ok(()),
        })
    }

    /// Makes the existing topic a mirror, if that is among `features`.
    fn fail_back(&mut self, features: &[TopicFeature]) -> ItemResult<()> {
        if !features.contains(&Mirror) {
            return Ok(());
        }
        self.edit_mirror(MirrorEdit::BeginFailback {
            topic: self.id(),
            source_topic: Uuid::nil(),
            settings: Overrides::new(),
        })
    }

    /// Bypasses deletion protection.
    fn delete(&mut self) {
        let deletion = Change::DeletionBegun(DeletionBegun { id: self.id(), at: 0 });
        self.world.image.apply_all(&[deletion]).unwrap();
    }

    fn restore(&mut self) -> ItemResult<()> {
        let topics = vec![TopicToRestore { name: self.topic.into(), id: None, replaces: false }];
        let outcome = self.world.decide(RestoreTopics { topics }).unwrap().1.remove(0).1;
        outcome.map(drop).inspect_err(|error| assert!(error.message.contains(REMEDY), "{error:?}"))
    }
}

/// Compares the outcome of `path` for each pair with the table. A path that `is_stepwise` adds one feature at a time.
fn check_pairs(is_stepwise: bool, path: fn(&mut Cluster, [TopicFeature; 2]) -> ItemResult<()>) {
    let empty = Cluster::new();
    for a in TopicFeature::ALL {
        for b in TopicFeature::ALL.into_iter().filter(|b| *b != a) {
            let expected = FeaturePair::find(a, b).and_then(|pair| match pair.compatibility {
                Compatibility::Refused => Some(ErrorCode::InvalidConfig),
                Compatibility::Ordered if is_stepwise && pair.features == [b, a] => {
                    Some(ErrorCode::PolicyViolation)
                }
                _ => None,
            });
            let error = path(&mut empty.for_pair([a, b]), [a, b]).err();
            assert_eq!(error.as_ref().map(|error| error.code), expected, "{a:?}, then {b:?}: {error:?}");
        }
    }
}

fn create_pair(cluster: &mut Cluster, pair: [TopicFeature; 2]) -> ItemResult<()> {
    cluster.add_roles(&pair)?;
    cluster.create(cluster.topic, settings(&pair))?;
    cluster.fail_back(&pair)
}

#[test]
fn creation_follows_the_table() {
    check_pairs(false, create_pair);
}

#[test]
fn changes_follow_the_table_in_both_orders() {
    check_pairs(true, |cluster, pair| {
        cluster.create(cluster.topic, Overrides::new()).unwrap();
        pair.into_iter().try_for_each(|feature| {
            cluster.add_roles(&[feature])?;
            cluster.fail_back(&[feature])?;
            cluster.alter(settings(&[feature]))
        })
    });
}

#[test]
fn restores_of_deleted_topics_follow_the_table() {
    check_pairs(false, |cluster, pair| {
        cluster.create(cluster.topic, settings(&pair))?;
        cluster.fail_back(&pair)?;
        cluster.delete();
        cluster.add_roles(&pair)?;
        cluster.restore()
    });
}

#[test]
fn restores_of_backups_follow_the_table() {
    check_pairs(false, |cluster, pair| {
        cluster.add_roles(&pair)?;
        let command = CreateFromBackup {
            topic: new_topic(cluster.topic, settings(&pair)),
            requester: None,
            origin: TopicOrigin {
                topic: Uuid::from_u128(99),
                source: Uuid::nil(),
                offsets: vec![],
                backup_time: 0,
            },
            leader_epoch: LeaderEpoch(1),
            validate_only: false,
        };
        let outcome = cluster.world.decide(command).unwrap().1;
        outcome.inspect_err(|error| assert!(error.message.contains(REMEDY), "{error:?}"))?;
        cluster.fail_back(&pair)
    });
}

#[test]
fn new_mirrored_topics_follow_the_table() {
    check_pairs(false, |cluster, pair| {
        if pair.contains(&InternalName) {
            assert!(cluster.mirror(settings(&pair)).is_err());
            return create_pair(cluster, pair);
        }
        cluster.add_roles(&pair)?;
        cluster.mirror(settings(&pair))
    });
}

#[test]
fn mirrored_changes_follow_the_table_in_both_orders() {
    check_pairs(true, |cluster, pair| {
        if pair.contains(&InternalName) {
            return create_pair(cluster, pair);
        }
        cluster.mirror(settings(&pair[..1])).unwrap();
        cluster.add_roles(&pair)?;
        cluster.edit_mirror(MirrorEdit::Configure { topic: cluster.id(), settings: settings(&pair) })
    });
}

#[test]
fn a_stored_conflict_blocks_neither_other_changes_nor_its_removal() {
    let empty = Cluster::new();
    for pair in FeaturePair::all().filter(|pair| pair.compatibility == Compatibility::Refused) {
        let mut cluster = empty.for_pair(pair.features);
        cluster.create(cluster.topic, Overrides::new()).unwrap();
        let resource = ConfigResource::topic(cluster.topic);
        let mut without_roles = cluster.clone();
        without_roles.store(&resource, settings(&pair.features));
        without_roles.delete();
        assert_eq!(without_roles.restore(), Ok(()), "{pair:?}");

        if !pair.features.contains(&InternalName) {
            cluster.add_roles(&pair.features).unwrap();
        }
        cluster.store(&resource, settings(&pair.features));
        assert_eq!(cluster.alter(values("max.message.bytes=5000")), Ok(()), "{pair:?}");
        let plain = "cleanup.policy=delete drave.queue.groups= drave.schedule.target= remote.storage.enable=false \
                     remote.log.delete.on.disable=true drave.table.value=none";
        assert_eq!(cluster.alter(values(plain)), Ok(()), "{pair:?}");
        assert!(
            settings(&pair.features).is_empty() || cluster.alter(settings(&pair.features)).is_err(),
            "{pair:?}"
        );
    }
}

#[test]
fn a_default_is_refused_only_if_a_topic_would_inherit_a_conflict() {
    let empty = Cluster::new();
    for feature in TopicFeature::ALL {
        for brokers in [ConfigResource::all_brokers(), ConfigResource::broker(config::BrokerId(1))] {
            let pair = [feature, SchemaValidation];
            let mut cluster = empty.for_pair(pair);
            create_pair(&mut cluster, pair).unwrap();
            let outcome = cluster.set(brokers, values(COMPACT_BY_DEFAULT));
            assert_eq!(outcome.is_err(), feature == SuspendedUploads, "{feature:?}: {outcome:?}");
        }
    }
}

#[test]
fn a_new_topic_inherits_no_conflict_from_a_single_broker() {
    let mut cluster = Cluster::new();
    cluster.set(ConfigResource::broker(config::BrokerId(1)), values(COMPACT_BY_DEFAULT)).unwrap();
    let suspended = "remote.storage.enable=true remote.log.copy.disable=true";
    assert!(cluster.create(cluster.topic, values(suspended)).is_err());
    cluster.create(cluster.topic, values(&format!("{suspended} cleanup.policy=delete"))).unwrap();
}

#[test]
fn a_lower_default_retention_blocks_nothing() {
    let mut cluster = Cluster::new();
    cluster.create(cluster.topic, values("remote.storage.enable=true local.retention.ms=5000")).unwrap();
    cluster.set(ConfigResource::all_brokers(), values("log.retention.ms=1000")).unwrap();
    cluster.alter(values("max.message.bytes=5000")).unwrap();
    assert!(cluster.alter(values("local.retention.ms=6000")).is_err());
    cluster.delete();
    cluster.restore().unwrap();
}

#[test]
fn a_refused_restore_succeeds_after_its_remedy() {
    let group = |topic| format!("alter-configs\n group g set:errors.deadletterqueue.topic.name={topic}");
    let default = |policy| format!("alter-configs\n broker \"\" set:log.cleanup.policy={policy}");
    for (feature, obstacle, remedy) in [
        (Compaction, group("dlq.t"), group("dlq.other")),
        (Schedule, group("dlq.t"), group("dlq.other")),
        (SuspendedUploads, default("compact"), default("delete")),
        (Tiering, "policy".into(), "policy drave.remote.storage.url=file:///bucket".into()),
    ] {
        let mut cluster = Cluster::without_mirror();
        cluster.create(cluster.topic, settings(&[feature])).unwrap();
        cluster.delete();
        cluster.world.run(&obstacle);
        assert!(cluster.restore().is_err(), "{feature:?}");
        cluster.world.run(&remedy);
        assert_eq!(cluster.restore(), Ok(()), "{feature:?}");
    }
}
