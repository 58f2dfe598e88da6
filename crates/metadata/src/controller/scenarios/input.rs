//! Parses commands.

use super::super::*;
use super::{World, output};
use crate::change::*;
use crate::features;
use crate::image::{BrokerEndpoint, ConfigResource, ResourceKind, SupportedFeature};
use crate::principals::ConfigRequester;
use crate::queue_records::PartOwner;
use ::placement::MoveReason;
use ::placement::report::BalancerRequest;
use common::quota::{EntityName, QuotaEntity, QuotaKind};
use common::testing::Words;
use common::types::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, TopicPartition, Uuid};
use transport::sasl::ScramHash;

pub(super) fn submit(world: &mut World, verb: &str, rest: &str, items: &str) -> String {
    let words = Words::of(rest);
    let items: Vec<Words> = items.lines().map(Words::of).collect();
    let nothing = |_: &()| String::new();
    match verb {
        "form" => world.submit(form(&words), |id| format!("cluster {id}\n")),
        "register" => {
            world.incarnations += 1;
            let command = register(&words, world);
            world.submit(command, |epoch| format!("epoch {epoch}\n"))
        }
        "update-features" => {
            let command = update_features(&words, &items);
            world.submit(command, output::updated)
        }
        "unfence" => world.submit(UnfenceBroker { id: broker(&words), epoch: epoch(&words, world) }, nothing),
        "fence" => world.submit(FenceBroker { id: broker(&words), epoch: epoch(&words, world) }, nothing),
        "begin-shutdown" => {
            world.submit(BeginShutdown { id: broker(&words), epoch: epoch(&words, world) }, nothing)
        }
        "directories-failed" => world.submit(directories_failed(&words, world), nothing),
        "cordon" => world.submit(cordon(&words, world), nothing),
        "links-failed" => world.submit(failed_links(&words, world), nothing),
        "logs-failed" => world.submit(logs_failed(&words, &items, world), nothing),
        "logs-missing" => world.submit(logs_missing(&words, &items, world), nothing),
        "unregister" => world.submit(UnregisterBroker { id: broker(&words) }, nothing),
        "create-topics" => world.submit(create_topics(&words, &items), |answers| output::created(answers)),
        "create-parts" => world.submit(create_parts(&words, &items), |answers| output::created(answers)),
        "delete-topics" => world.submit(delete_topics(&words, &items), |answers| output::deleted(answers)),
        "restore-topics" => world.submit(restore_topics(&items), |answers| output::created(answers)),
        "finish-deletions" => {
            let topics = words.0.iter().map(|id| generated_id(id)).collect();
            world.submit(FinishDeletions { topics }, nothing)
        }
        "create-partitions" => {
            world.submit(create_partitions(&words, &items), |answers| output::named(answers))
        }
        "alter-configs" => world.submit(alter_configs(&words, &items), |answers| output::configured(answers)),
        "replace-configs" => {
            world.submit(replace_configs(&words, &items), |answers| output::configured(answers))
        }
        "producer-ids" => {
            let command = AllocateProducerIds { broker: broker(&words), broker_epoch: epoch(&words, world) };
            world.submit(command, |ids| format!("{} from {}\n", ids.count, ids.first))
        }
        "confirm-deletions" => {
            let ids = words.0[1..].iter().filter(|word| word.starts_with('#'));
            let topics = ids.map(|id| generated_id(id)).collect();
            let broker = broker(&words);
            let broker_epoch = epoch(&words, world);
            world.submit(ConfirmDeletions { broker, broker_epoch, topics }, nothing)
        }
        "confirm-releases" => {
            let broker = broker(&words);
            let broker_epoch = epoch(&words, world);
            let replicas = items.iter().map(|item| released(item, world)).collect();
            world.submit(ConfirmReleases { broker, broker_epoch, replicas }, nothing)
        }
        "assign-directory" => world.submit(assign_directory(&words, &items[0], world), output::placed),
        "reassign" => {
            let command = reassign(&words, &items);
            let requested = command.partitions.clone();
            world.submit(command, |answers| output::reassigned(&requested, answers))
        }
        "elect-leaders" => {
            let partitions = items.iter().map(|item| topic_partition(item.0[0])).collect();
            let partitions = (!words.has("all")).then_some(partitions);
            world.submit(ElectLeaders { unclean: words.has("unclean"), partitions }, |answers| {
                output::elected(answers)
            })
        }
        "balance" => world.submit(balance(&items, world), nothing),
        "balancer" => world.submit(steer_balancer(&words), nothing),
        "alter-partition" => {
            let command = alter_partition(&words, &items, world);
            let proposed = command.partitions.clone();
            world.submit(command, |answers| output::altered(&proposed, answers))
        }
        _ => submit_recovery(world, verb, &words, &items),
    }
}

/// Commands after a restore, or after the loss of all eligible replicas.
fn submit_recovery(world: &mut World, verb: &str, words: &Words<'_>, items: &[Words<'_>]) -> String {
    let nothing = |_: &()| String::new();
    // `#1/0`, because a deleted topic has no name.
    let at = |item: &Words<'_>| {
        let (topic, partition) = topic_partition(item.0[0]);
        TopicPartition { topic: generated_id(&topic), partition }
    };
    match verb {
        "distrust" => {
            let command =
                words.number("by").map_or(DistrustMetadata::Begin, DistrustMetadata::ReportedByBroker);
            world.submit(command, |_| String::new())
        }
        "confirm-settings" => world.submit(ConfirmSettings, |()| String::new()),
        "report-logs" => {
            let found = |item| Some((at(item), output::directory_id(item.number("dir")?)));
            let missing = items.iter().filter(|item| item.has("missing")).map(at).collect();
            let unexpected = items.iter().filter_map(found).collect();
            world.submit(ReportLogs { broker: broker(words), unexpected, missing }, nothing)
        }
        "log-ends" => {
            let logs = items.iter().map(|item| {
                let TopicPartition { topic, partition } = at(item);
                let leader_epoch = world.image.topics.partition(at(item)).expect("a partition").leader_epoch;
                let end =
                    LogEnd { last_epoch: item.number("last"), offset: item.number("end").expect("end") };
                ReportedLog { topic, partition, leader_epoch, end }
            });
            let report = ReportLogEnds {
                broker: broker(words),
                broker_epoch: epoch(words, world),
                logs: logs.collect(),
            };
            world.submit(report, nothing)
        }
        // With `absent`, the last leader's wait for absent replicas.
        "end-waits" => {
            let wait = if words.has("absent") { ElectionWait::AbsentReplicas } else { ElectionWait::Reports };
            let partitions = items.iter().map(|item| {
                let partition = world.image.topics.partition(at(item)).expect("a partition");
                (at(item), partition.leader_epoch, wait)
            });
            let command = EndElectionWaits {
                broker: broker(words),
                broker_epoch: epoch(words, world),
                partitions: partitions.collect(),
            };
            world.submit(command, nothing)
        }
        _ => submit_access(world, verb, words, items),
    }
}

/// Commands about the rights of clients.
fn submit_access(world: &mut World, verb: &str, words: &Words<'_>, items: &[Words<'_>]) -> String {
    match verb {
        "create-acls" | "copy-acls" => {
            let acls = items.iter().map(acl).collect();
            world.submit(CreateAcls { acls, is_new: verb == "create-acls" }, |answers| output::items(answers))
        }
        "delete-acls" => {
            let filters = items.iter().map(acl_filter).collect();
            world.submit(DeleteAcls { filters }, |answers| output::deleted_acls(answers))
        }
        "alter-users" => {
            let changes = items.iter().map(user_change).collect();
            world.submit(AlterScramUsers { changes }, |answers| output::items(answers))
        }
        "alter-quotas" => {
            let changes = items.iter().map(quota_change).collect();
            world.submit(AlterClientQuotas { changes }, |()| String::new())
        }
        "create-token" => {
            let [owner, requester] = [0, 1].map(|place| words.0[place].to_owned());
            let renewers = words.value("renewer").into_iter().map(str::to_owned).collect();
            let lifetime_ms = words.number("lifetime").expect("lifetime");
            let max_lifetime_ms = words.number("max").expect("max");
            let command = CreateDelegationToken { owner, requester, renewers, lifetime_ms, max_lifetime_ms };
            world.submit(command, |token| format!("{} until {}\n", token.id, token.expires_at))
        }
        "set-token-expiry" => {
            let id = words.name(0);
            let lifetime_ms = words.number("lifetime");
            world.submit(SetTokenExpiry { id, lifetime_ms }, |until| format!("until {until}\n"))
        }
        _ => panic!("no such command: {verb}"),
    }
}

/// `user=alice client-id=* ProducerBytes 1000`, without the rate to remove the quota. `*` is the default.
fn quota_change(item: &Words<'_>) -> QuotaChange {
    let name = |key| match item.value(key) {
        None => None,
        Some("*") => Some(EntityName::Default),
        Some(name) => Some(EntityName::Named(name.into())),
    };
    let entity = match name("ip") {
        Some(ip) => QuotaEntity::Ip(ip),
        None => QuotaEntity::Client { user: name("user"), client_id: name("client-id") },
    };
    let mut rest = item.0.iter().filter(|word| !word.contains('='));
    let kind = named(&QuotaKind::ALL, rest.next().expect("a quota"));
    QuotaChange { entity, kind, rate: rest.next().map(|rate| rate.parse().expect("a rate")) }
}

/// The value whose name is `text`.
fn named<T: std::fmt::Debug + Copy>(all: &[T], text: &str) -> T {
    let found = all.iter().find(|value| format!("{value:?}") == text);
    *found.unwrap_or_else(|| panic!("no such value: {text}"))
}

/// `Allow User:alice Read Topic:Literal:orders from=1.1.1.1`
fn acl(item: &Words<'_>) -> AclBinding {
    let pattern: Vec<&str> = item.0[3].splitn(3, ':').collect();
    AclBinding {
        pattern: AclPattern {
            resource: named(AclResourceType::ALL, pattern[0]),
            kind: named(AclPatternType::ALL, pattern[1]),
            name: pattern[2].into(),
        },
        rule: AclRule {
            principal: item.0[1].into(),
            host: item.value("from").unwrap_or("*").into(),
            operation: named(Operation::ALL, item.0[2]),
            permission: named(AclPermission::ALL, item.0[0]),
        },
    }
}

/// `match Topic name=orders principal=User:alice operation=Read`; `any` and `Literal` stand for other patterns.
fn acl_filter(item: &Words<'_>) -> AclFilter {
    let pattern = match item.0[0] {
        "any" => AclPatternFilter::Any,
        "match" => AclPatternFilter::Match,
        kind => AclPatternFilter::Only(named(AclPatternType::ALL, kind)),
    };
    AclFilter {
        resource: item.0.get(1).map(|resource| named(AclResourceType::ALL, resource)),
        pattern,
        name: item.value("name").map(Into::into),
        principal: item.value("principal").map(Into::into),
        host: item.value("from").map(Into::into),
        operation: item.value("operation").map(|operation| named(Operation::ALL, operation)),
        permission: None,
    }
}

/// `set alice Sha256` or `remove alice Sha256`
fn user_change(item: &Words<'_>) -> ScramUserChange {
    let name = item.name(1);
    let hash = named(&[ScramHash::Sha256, ScramHash::Sha512], item.0[2]);
    match item.0[0] {
        "set" => {
            let credential = hash.credential(b"salted", b"salt".to_vec(), 4096);
            ScramUserChange::Set(ScramUser { name, hash, credential })
        }
        _ => ScramUserChange::Remove(ScramUserRemoved { name, hash }),
    }
}

fn broker(words: &Words<'_>) -> BrokerId {
    words.0[0].parse().expect("a broker's number")
}

fn epoch(words: &Words<'_>, world: &World) -> BrokerEpoch {
    let newest = || world.image.brokers.get(broker(words)).map_or(BrokerEpoch::NONE, |broker| broker.epoch);
    words.number("epoch").unwrap_or_else(newest)
}

/// `#3`: the third generated id.
fn generated_id(word: &str) -> Uuid {
    Uuid::from_u128(word.trim_start_matches('#').parse().expect("an id"))
}

fn alter_partition(words: &Words<'_>, items: &[Words<'_>], world: &World) -> AlterPartition {
    let partitions = items.iter().map(|item| isr_proposal(item, world)).collect();
    AlterPartition { broker: broker(words), epoch: epoch(words, world), partitions }
}

/// `topic/partition isr=1,2@7 epoch=4.9`. Omitted broker epochs, leader epoch and partition epoch are the newest.
fn isr_proposal(item: &Words<'_>, world: &World) -> IsrProposal {
    let (name, partition) = topic_partition(item.0[0]);
    let topic = if name.starts_with('#') { generated_id(&name) } else { world.topic(&name).id };
    let known = world.image.topics.partition(TopicPartition { topic, partition });
    let newest = known
        .map_or((LeaderEpoch(0), PartitionEpoch(0)), |known| (known.leader_epoch, known.partition_epoch));
    let (leader_epoch, partition_epoch) = item.value("epoch").map_or(newest, epochs);
    let members = item.value("isr").expect("isr").split(',').filter(|member| !member.is_empty());
    let isr = members.map(|member| member_with_epoch(member, world)).collect();
    IsrProposal { topic, partition, leader_epoch, partition_epoch, isr }
}

/// `topic/3 dir=31 at=7`, where 7 is the partition epoch.
fn assign_directory(words: &Words<'_>, item: &Words<'_>, world: &World) -> AssignDirectory {
    let Released { topic, partition, directory } = released(item, world);
    let broker = broker(words);
    let broker_epoch = epoch(words, world);
    let partition_epoch = item.number("at").expect("at");
    AssignDirectory { broker, broker_epoch, topic, partition, partition_epoch, directory }
}

/// `topic/3 dir=31`
fn released(item: &Words<'_>, world: &World) -> Released {
    let (topic, partition) = topic_partition(item.0[0]);
    let directory = output::directory_id(item.number("dir").expect("dir"));
    Released { topic: world.topic(&topic).id, partition, directory }
}

/// `topic/3 to=1,2`. Cancels the reassignment without `to`.
fn reassign(words: &Words<'_>, items: &[Words<'_>]) -> AlterReassignments {
    let partitions = items.iter().map(|item| {
        let (topic, partition) = topic_partition(item.0[0]);
        Reassignment { topic, partition, target: item.value("to").map(numbers) }
    });
    let allow_replication_factor_change = !words.has("same-factor");
    AlterReassignments { partitions: partitions.collect(), allow_replication_factor_change }
}

fn balance(items: &[Words<'_>], world: &World) -> AdvanceBalancer {
    let mut command = AdvanceBalancer { cancel: vec![], start: vec![], max_moves: 2 };
    for item in items {
        let (name, partition) = topic_partition(item.0[0]);
        let at = TopicPartition { topic: world.topic(&name).id, partition };
        let [Some(from), Some(to)]: [Option<Vec<BrokerId>>; 2] =
            ["from", "to"].map(|key| item.value(key).map(numbers))
        else {
            command.cancel.push(at);
            continue;
        };
        let added = to.iter().filter(|id| !from.contains(id)).filter_map(|id| world.image.brokers.get(*id));
        let copies =
            added.map(|new| ReplicaPlacement { broker: new.id, directory: new.directories[0] }).collect();
        let reason = if item.has("lost") { MoveReason::LostNode } else { MoveReason::StoredBytes };
        command.start.push((at, BalancerMove { from, to, copies, reason }));
    }
    command
}

fn steer_balancer(words: &Words<'_>) -> SteerBalancer {
    SteerBalancer(match words.0[0] {
        "cancel" => BalancerRequest::Cancel,
        "resume" => BalancerRequest::Resume,
        _ => BalancerRequest::Drain(words.number("drain").expect("a request")),
    })
}

/// `topic/3`
fn topic_partition(text: &str) -> (String, i32) {
    let (name, index) = text.split_once('/').expect("topic/partition");
    (name.to_owned(), index.parse().expect("a number"))
}

fn epochs(text: &str) -> (LeaderEpoch, PartitionEpoch) {
    let (leader, partition) = text.split_once('.').expect("leader.partition");
    (leader.parse().expect("a number"), partition.parse().expect("a number"))
}

fn member_with_epoch(member: &str, world: &World) -> (BrokerId, BrokerEpoch) {
    match member.split_once('@') {
        Some((id, epoch)) => (id.parse().expect("a number"), epoch.parse().expect("a number")),
        None => {
            let id = member.parse().expect("a number");
            (id, world.image.brokers.get(id).map_or(BrokerEpoch::NONE, |broker| broker.epoch))
        }
    }
}

fn form(words: &Words<'_>) -> FormCluster {
    FormCluster { cluster_id: words.name(0), features: Vec::new(), users: Vec::new() }
}

/// `upgrade metadata.version=30`. An item is a controller; if it is `silent`, it has not reported its features.
fn update_features(words: &Words<'_>, items: &[Words<'_>]) -> UpdateFeatures {
    let direction = match words.0[0] {
        "upgrade" => UpdateDirection::Upgrade,
        "downgrade" => UpdateDirection::SafeDowngrade,
        "unsafe" => UpdateDirection::UnsafeDowngrade,
        _ => UpdateDirection::Unknown,
    };
    let update = |pair: &&str| {
        let (name, level) = pair.split_once('=')?;
        Some(FeatureUpdate { name: name.into(), level: level.parse().expect("a level"), direction })
    };
    let controller = |item: &Words<'_>| {
        let supported = (!item.has("silent")).then(|| features(item));
        ControllerFeatures { node: broker(item), supported }
    };
    UpdateFeatures {
        updates: words.0.iter().filter_map(update).collect(),
        validate_only: words.has("dry-run"),
        controllers: items.iter().map(controller).collect(),
    }
}

/// The features of a node: those of this release, or those of the first one if it is `old`.
fn features(words: &Words<'_>) -> Vec<SupportedFeature> {
    if !words.has("old") {
        return features::supported();
    }
    let feature = |name: &str, min, max| SupportedFeature { name: name.into(), min, max };
    vec![feature(features::METADATA_VERSION, 7, 29), feature(DRAVE_VERSION, 1, 1)]
}

/// Without `dirs`, broker 7 has directory 71. `crashed` marks all directories as unclean, `crashed=72` one. `again`
/// repeats the registration of the same process. `as-of=8` sets the directory epochs to 8. `old` is 0.1.0.
fn register(words: &Words<'_>, world: &World) -> RegisterBroker {
    let id = broker(words);
    let own = format!("{id}1");
    let dirs = words.value("dirs").unwrap_or(&own);
    let crashed = if words.has("crashed") { dirs } else { words.value("crashed").unwrap_or_default() };
    RegisterBroker {
        id,
        incarnation: Uuid::from_u128(world.incarnations - u128::from(words.has("again"))),
        listeners: vec![BrokerEndpoint {
            name: "PLAINTEXT".into(),
            host: format!("host{id}"),
            port: 9092,
            protocol: 0,
        }],
        rack: words.value("rack").map(str::to_owned),
        directories: directories(dirs),
        features: features(words),
        boot_id: "boot".into(),
        start: directories(crashed).into(),
        copied_directories: if words.has("copied") { directories(dirs) } else { vec![] },
        directory_epochs: words.number("as-of").map_or_else(Vec::new, |epoch| {
            directories(dirs).into_iter().map(|directory| (directory, epoch)).collect()
        }),
    }
}

fn directories(text: &str) -> Vec<Uuid> {
    numbers(text).into_iter().map(output::directory_id).collect()
}

fn directories_failed(words: &Words<'_>, world: &World) -> DirectoriesFailed {
    let directories = directories(words.value("dirs").expect("dirs"));
    DirectoriesFailed { id: broker(words), epoch: epoch(words, world), directories }
}

fn cordon(words: &Words<'_>, world: &World) -> CordonDirectories {
    let directories = words.value("dirs").map(directories).unwrap_or_default();
    CordonDirectories { id: broker(words), epoch: epoch(words, world), directories }
}

/// `2 1 3`: broker 2 cannot reach brokers 1 and 3.
fn failed_links(words: &Words<'_>, world: &World) -> ReportFailedLinks {
    let unreachable = words.0[1..].iter().filter_map(|word| word.parse().ok()).collect();
    ReportFailedLinks { broker: broker(words), broker_epoch: epoch(words, world), unreachable }
}

fn logs_failed(words: &Words<'_>, items: &[Words<'_>], world: &World) -> LogsFailed {
    let logs = items.iter().map(|item| failed_log(item, world)).collect();
    LogsFailed { broker: broker(words), broker_epoch: epoch(words, world), logs }
}

/// `topic/3 waits`, with `epoch=4` for another leader epoch than the newest.
fn failed_log(item: &Words<'_>, world: &World) -> FailedLog {
    let (name, partition) = topic_partition(item.0[0]);
    let topic = world.topic(&name).id;
    let known = world.image.topics.partition(TopicPartition { topic, partition });
    let newest = known.map_or(LeaderEpoch(0), |known| known.leader_epoch);
    let leader_epoch = item.number("epoch").unwrap_or(newest);
    FailedLog { topic, partition, leader_epoch, waits: item.has("waits") }
}

/// `topic/3 complete=1,2`, with `epoch=4` and `broker-epoch=5` for other epochs than the newest.
fn logs_missing(words: &Words<'_>, items: &[Words<'_>], world: &World) -> LogsMissing {
    let logs = items.iter().map(|item| {
        let (name, partition) = topic_partition(item.0[0]);
        let topic = world.topic(&name);
        let newest = topic.partition(partition).map_or(PartitionEpoch(0), |known| known.partition_epoch);
        let partition_epoch = item.number("epoch").unwrap_or(newest);
        let ids: Vec<BrokerId> = item.value("complete").map_or(vec![], numbers);
        let brokers = ids.into_iter().filter_map(|id| world.image.brokers.get(id));
        let complete = brokers.map(|known| (known.id, item.number("broker-epoch").unwrap_or(known.epoch)));
        MissingLog { topic: topic.id, partition, partition_epoch, complete: complete.collect() }
    });
    LogsMissing { broker: broker(words), broker_epoch: epoch(words, world), logs: logs.collect() }
}

fn create_topics(words: &Words<'_>, items: &[Words<'_>]) -> CreateTopics {
    let topics = items.iter().map(|item| NewTopic {
        name: item.name(0),
        partitions: item.number("partitions").unwrap_or(-1),
        replication_factor: item.number("rf").unwrap_or(-1),
        assignments: item.value("assign").map_or(Vec::new(), numbered_assignments),
        configs: item.keys("set").collect(),
    });
    CreateTopics {
        topics: topics.collect(),
        validate_only: words.has("validate-only"),
        requester: requester(words),
    }
}

/// `dlq.jobs queue=jobs group=workers`
fn create_parts(words: &Words<'_>, items: &[Words<'_>]) -> CreateQueueParts {
    let owners = items.iter().filter_map(|item| {
        let (queue, group) = (item.value("queue")?.to_owned(), item.value("group").map(str::to_owned));
        Some((item.name(0), PartOwner { queue, group, is_adopted: false }))
    });
    CreateQueueParts { create: create_topics(words, items), owners: owners.collect() }
}

/// `0:1,2/1:2,3`
fn numbered_assignments(text: &str) -> Vec<(i32, Vec<BrokerId>)> {
    let pairs = text.split('/').map(|part| part.split_once(':').expect("partition:brokers"));
    pairs.map(|(index, brokers)| (index.parse().expect("a number"), numbers(brokers))).collect()
}

fn numbers<T: std::str::FromStr<Err = std::num::ParseIntError>>(text: &str) -> Vec<T> {
    text.split(',')
        .filter(|number| !number.is_empty())
        .map(|number| number.parse().expect("a number"))
        .collect()
}

/// `now` makes the deletion final.
fn delete_topics(words: &Words<'_>, items: &[Words<'_>]) -> DeleteTopics {
    let topics = items.iter().map(|item| {
        if item.name(0).starts_with('#') {
            TopicRef::Id(generated_id(item.0[0]))
        } else {
            TopicRef::Name(item.name(0))
        }
    });
    DeleteTopics { topics: topics.collect(), is_final: words.has("now") }
}

/// `orders id=#1 replace`
fn restore_topics(items: &[Words<'_>]) -> RestoreTopics {
    let topics = items.iter().map(|item| TopicToRestore {
        name: item.name(0),
        id: item.value("id").map(generated_id),
        replaces: item.has("replace"),
    });
    RestoreTopics { topics: topics.collect() }
}

fn create_partitions(words: &Words<'_>, items: &[Words<'_>]) -> CreatePartitions {
    let topics = items.iter().map(|item| NewPartitions {
        topic: item.name(0),
        count: item.number("count").expect("count"),
        assignments: item.value("assign").map(|text| text.split('/').map(numbers).collect()),
    });
    CreatePartitions { topics: topics.collect(), validate_only: words.has("validate-only") }
}

fn requester(words: &Words<'_>) -> Option<crate::principals::PresentUser> {
    words
        .value("by")
        .map(|name| ConfigRequester { principal: format!("User:{name}"), host: "::1".into() }.into())
}

fn resource(item: &Words<'_>) -> ConfigResource {
    let kind = match item.0[0] {
        "topic" => ResourceKind::Topic,
        "broker" => ResourceKind::Broker,
        "group" => ResourceKind::Group,
        "client-metrics" => ResourceKind::ClientMetrics,
        other => panic!("no such kind of resource: {other}"),
    };
    ConfigResource { kind, name: item.name(1) }
}

fn alter_configs(words: &Words<'_>, items: &[Words<'_>]) -> AlterConfigs {
    let verbs = [
        ("set", ConfigOperation::Set),
        ("delete", ConfigOperation::Delete),
        ("append", ConfigOperation::Append),
        ("subtract", ConfigOperation::Subtract),
    ];
    let resources = items.iter().map(|item| {
        let changes = verbs.iter().flat_map(|(verb, operation)| {
            item.keys(verb).map(|(key, value)| KeyChange { key, operation: *operation, value })
        });
        ResourceChanges { resource: resource(item), changes: changes.collect() }
    });
    AlterConfigs {
        resources: resources.collect(),
        validate_only: words.has("validate-only"),
        requester: requester(words),
    }
}

fn replace_configs(words: &Words<'_>, items: &[Words<'_>]) -> ReplaceConfigs {
    let resources = items
        .iter()
        .map(|item| ResourceValues { resource: resource(item), values: item.keys("set").collect() });
    ReplaceConfigs {
        resources: resources.collect(),
        validate_only: words.has("validate-only"),
        requester: requester(words),
    }
}
