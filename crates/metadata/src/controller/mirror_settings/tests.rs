use crate::MetadataImage;
use crate::change::MirrorDefinition;
use crate::controller::scenarios::World;
use crate::controller::*;
use crate::image::ConfigResource;
use crate::principals::{self, ConfigRequester, with_unknown_principal};
use common::mirror::{MirrorEnd, MirrorEvent, MirrorSource, MirrorState, TopicMirror};
use common::types::{TopicPartition, Uuid};
use config::Overrides;

const DEAD_LETTERS: &str = "errors.deadletterqueue.topic.name=dlq.a";
const SCHEDULE: &str = "drave.schedule.target=due";
const TTL: &str = "drave.share.ttl.ms=5";
const BY_ANN: &str = "drave.principal=::1 ann";
const BY_BOB: &str = "drave.principal=::1 bob";

/// A cluster with the mirror `m`, which belongs to `owner`.
struct Standby(World);

fn values(pairs: &[&str]) -> Overrides {
    pairs
        .iter()
        .filter_map(|pair| pair.split_once('='))
        .map(|(key, value)| (key.into(), value.into()))
        .collect()
}

fn user(name: &str) -> ConfigRequester {
    ConfigRequester { principal: name.into(), host: "::1".into() }
}

impl Standby {
    fn new() -> Standby {
        let mut standby = Standby(World::default());
        for command in ["stored-feature drave.version=10", "register 1", "unfence 1"] {
            standby.0.run(command);
        }
        let definition = MirrorDefinition {
            source: MirrorSource(values(&["bootstrap.servers=a:1"])),
            source_cluster: "other".into(),
            options: Default::default(),
            owner: user("owner"),
            is_paused: false,
            has_ended: false,
            promoted_topics: Default::default(),
            copied_acls: Default::default(),
        };
        standby.edit(MirrorEdit::Define { old: None, new: Some(Box::new(definition)) });
        standby
    }

    fn edit(&mut self, edit: MirrorEdit) {
        self.0.decide(EditMirror { name: "m".into(), edits: vec![edit] }).unwrap().1.remove(0).unwrap();
    }

    fn add_topic(&mut self, settings: Overrides) -> Uuid {
        self.edit(MirrorEdit::AddTopic {
            name: "t".into(),
            source_topic: Uuid::nil(),
            partitions: 1,
            settings,
        });
        self.0.topic("t").id
    }

    fn link(&self) -> &TopicMirror {
        self.0.topic("t").mirror.as_deref().unwrap()
    }

    fn copy_group(&mut self, source: &[&str]) {
        self.edit(MirrorEdit::ConfigureGroup { group: "g".into(), settings: values(source) });
    }

    fn set(&mut self, resource: ConfigResource, who: &str, pairs: &[&str]) {
        let set = |(key, value)| KeyChange { key, operation: ConfigOperation::Set, value: Some(value) };
        let resources =
            vec![ResourceChanges { resource, changes: values(pairs).into_iter().map(set).collect() }];
        let command = AlterConfigs { resources, validate_only: false, requester: Some(user(who).into()) };
        self.0.decide(command).unwrap().1.remove(0).1.unwrap();
    }

    fn stored(&self, resource: &ConfigResource) -> Overrides {
        self.0.image.configs.of(resource).map(|own| (**own).clone()).unwrap_or_default()
    }

    fn principals(&self, resource: &ConfigResource) -> Vec<String> {
        principals::stored(&self.stored(resource)).map(|it| it.principal).collect()
    }
}

#[test]
fn a_removed_group_setting_follows_and_a_local_one_stays() {
    let (mut standby, group) = (Standby::new(), ConfigResource::group("g"));
    standby.copy_group(&["drave.share.filter=key=a", "drave.share.backoff.ms=1"]);
    standby.set(group.clone(), "ann", &["drave.share.backoff.ms=2"]);
    standby.copy_group(&["drave.share.backoff.ms=1"]);
    assert_eq!(standby.stored(&group), values(&["drave.share.backoff.ms=2"]));
    standby.edit(MirrorEdit::AdoptGroup("g".into()));
    standby.copy_group(&[]);
    assert_eq!(standby.stored(&group), Overrides::new());
}

#[test]
fn each_setting_keeps_the_principal_that_chose_it() {
    let (mut standby, group) = (Standby::new(), ConfigResource::group("g"));
    standby.copy_group(&[DEAD_LETTERS, BY_ANN]);
    assert_eq!(standby.principals(&group), ["ann"]);
    standby.copy_group(&[DEAD_LETTERS, BY_BOB]);
    assert_eq!(standby.principals(&group), ["bob"]);
    standby.set(group.clone(), "eve", &["errors.deadletterqueue.topic.name=dlq.b"]);
    standby.copy_group(&[DEAD_LETTERS, BY_ANN]);
    assert_eq!(standby.principals(&group), ["eve"], "the source's user has not chosen this topic");
    standby.copy_group(&[DEAD_LETTERS, BY_ANN, TTL]);
    assert_eq!(standby.principals(&group), ["eve", "ann"]);
}

#[test]
fn a_new_principal_at_the_source_does_not_approve_a_local_ttl() {
    let (mut standby, group) = (Standby::new(), ConfigResource::group("g"));
    standby.copy_group(&[DEAD_LETTERS, BY_ANN]);
    standby.set(group.clone(), "eve", &[TTL]);
    standby.copy_group(&[DEAD_LETTERS, BY_BOB]);
    assert_eq!(standby.principals(&group), ["bob", "eve"]);
}

#[test]
fn an_unknown_principal_stays_until_a_user_sets_the_target_again() {
    let (mut standby, resource) = (Standby::new(), ConfigResource::topic("t"));
    let topic = standby.add_topic(with_unknown_principal(&values(&[SCHEDULE])));
    assert!(principals::is_unknown(&standby.stored(&resource)));
    standby.set(resource.clone(), "ann", &[SCHEDULE]);
    let settings = with_unknown_principal(&values(&[SCHEDULE, "segment.ms=60000"]));
    standby.edit(MirrorEdit::Configure { topic, settings });
    assert_eq!(standby.principals(&resource), ["ann"]);
}

/// Release 0.4.0 has stored the mirror's owner as the principal, and none in the last copy.
#[test]
fn the_sources_principal_replaces_a_stored_owner() {
    let (mut standby, resource) = (Standby::new(), ConfigResource::topic("t"));
    let topic = standby.add_topic(values(&[SCHEDULE]));
    standby.set(resource.clone(), "owner", &[SCHEDULE]);
    assert_eq!(standby.principals(&resource), ["owner"]);
    standby.edit(MirrorEdit::Configure { topic, settings: values(&[SCHEDULE, BY_ANN]) });
    assert_eq!(standby.principals(&resource), ["ann"]);
}

#[test]
fn the_memory_survives_a_snapshot_and_ends_with_the_mirror() {
    let mut standby = Standby::new();
    standby.copy_group(&[TTL]);
    standby.edit(MirrorEdit::RememberBrokers { cluster: "other".into(), brokers: vec!["b:1".into()] });
    let mut bytes = vec![];
    standby.0.image.write_snapshot(&mut bytes).unwrap();
    let restored = MetadataImage::read_snapshot(&bytes).unwrap();
    assert_eq!(restored.mirror_memory("m").unwrap().brokers, ["b:1"]);
    assert_eq!(restored.mirror_memories, standby.0.image.mirror_memories);
    let old = Some(Box::new((*standby.0.image.mirrors["m"]).clone()));
    standby.edit(MirrorEdit::Define { old, new: None });
    assert_eq!(standby.0.image.mirror_memory("m"), None);
}

#[test]
fn a_rejoin_keeps_the_losses_of_the_records_that_remain() {
    let mut standby = Standby::new();
    let topic = standby.add_topic(Overrides::new());
    let epoch = |standby: &Standby| standby.0.topic("t").partition(0).unwrap().leader_epoch;
    let (at, leader_epoch) = (TopicPartition { topic, partition: 0 }, epoch(&standby));
    standby.edit(MirrorEdit::Record { at, leader_epoch, event: MirrorEvent::Lost(1..3) });
    standby.edit(MirrorEdit::BeginPromotion { topic });
    let ends = vec![(MirrorEnd { offset: 5, last_marker_at: -1 }, epoch(&standby))];
    standby.edit(MirrorEdit::Promote { topic, state: MirrorState::FailedOver, ends });
    let failed_over = standby.link().clone();
    standby.edit(MirrorEdit::BeginRejoin { topic });
    standby.edit(MirrorEdit::CancelFailback { topic });
    assert_eq!(*standby.link(), failed_over);
    standby.edit(MirrorEdit::BeginRejoin { topic });
    standby.edit(MirrorEdit::Rejoin { topic, ends: vec![5] });
    let (partition, definition) = (standby.link().partition(0), &standby.0.image.mirrors["m"]);
    assert_eq!(
        (standby.link().state, partition.lost, partition.promotion),
        (MirrorState::Following, Some(1..3), None)
    );
    assert!(definition.promoted_topics.is_empty());
    assert_eq!(definition.source.bootstrap(), "a:1");
}
