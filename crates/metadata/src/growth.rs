//! One change costs the same in a cluster of ten times the size. The tests count allocations and visited keys.

use crate::MetadataImage;
use crate::change::*;
use crate::controller::*;
use common::types::{BrokerId, Now, Uuid};
use config::BrokerConfig;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use storage::testing::MeasuringAllocator;
use transport::sasl::{ScramCredential, ScramHash};

#[global_allocator]
static ALLOCATOR: MeasuringAllocator = MeasuringAllocator;

const SMALL: usize = 200;

fn apply<C: Command>(image: &mut MetadataImage, command: &C, policy: &Policy) {
    let (now, fresh_id) = (Now::default(), &mut Uuid::new_v4);
    let seed = BuildHasherDefault::<DefaultHasher>::default().hash_one(image.topics.partition_count());
    let mut inputs = Inputs {
        term_age: std::time::Duration::MAX,
        voters: 1,
        now,
        expiry_time: now.wall,
        index: 1,
        seed,
        fresh_id,
        policy,
    };
    let (changes, _) = command.decide(image, &mut inputs).unwrap();
    assert!(!changes.is_empty());
    image.apply_all(&changes).unwrap();
}

fn topics(numbers: std::ops::Range<usize>) -> CreateTopics {
    let configs = vec![("retention.ms".into(), Some("1000".into()))];
    let topic = NewTopic { partitions: 1, replication_factor: 1, configs, ..NewTopic::default() };
    let topics = numbers.map(|number| NewTopic { name: format!("t{number}"), ..topic.clone() }).collect();
    CreateTopics { topics, validate_only: false, requester: None }
}

fn acl(topic: usize, user: usize, host: usize) -> AclBinding {
    let (name, principal, host) = (format!("t{topic}"), format!("User:{user}"), format!("host-{host}"));
    AclBinding {
        pattern: AclPattern { resource: AclResourceType::Topic, kind: AclPatternType::Literal, name },
        rule: AclRule { principal, host, operation: Operation::Read, permission: AclPermission::Allow },
    }
}

fn users(numbers: std::ops::Range<usize>) -> AlterScramUsers {
    let key = || vec![1; 32];
    let credential =
        || ScramCredential { salt: key(), stored_key: key(), server_key: key(), iterations: 4096 };
    let user = |number: usize| ScramUser {
        name: number.to_string(),
        hash: ScramHash::Sha256,
        credential: credential(),
    };
    AlterScramUsers { changes: numbers.map(user).map(ScramUserChange::Set).collect() }
}

/// A broker with two disks, and `size` topics that each have a setting, a user and an ACL. All users share one topic.
fn cluster(size: usize, policy: &Policy) -> MetadataImage {
    let directories = vec![Uuid::from_u128(1), Uuid::from_u128(2)];
    let broker = BrokerRegistration { fenced: false, directories, ..BrokerRegistration::example(1) };
    let mut image = MetadataImage::default();
    image.apply_all(&[Change::BrokerRegistered(broker)]).unwrap();
    apply(&mut image, &topics(0..size), policy);
    apply(&mut image, &users(0..size), policy);
    let acls = (0..size).flat_map(|number| [acl(number, number, 0), acl(0, number, 0)]);
    image.apply_all(&Vec::from_iter(acls.map(Change::AclAdded))).unwrap();
    image
}

#[test]
fn one_topic_user_or_acl_costs_at_most_twice_as_much_at_ten_times_the_size() {
    let policy = Policy { config: BrokerConfig::default(), max_partitions_per_request: 10_000 };
    let deletion = |pattern| DeleteAcls {
        filters: vec![AclFilter { name: Some("t7".into()), pattern, ..AclFilter::default() }],
    };
    let of_user = AclFilter { principal: Some("User:7".into()), ..AclFilter::default() };
    let [small, large] = [SMALL, 10 * SMALL].map(|size| {
        let before = cluster(size, &policy);
        assert!(ALLOCATOR.largest_allocation(|| assert_eq!(of_user.select(&before).count(), 2)) < 1_000);
        let changes: [&dyn Fn(&mut MetadataImage); 5] = [
            &|image| apply(image, &users(size..size + 1), &policy),
            &|image| apply(image, &DeleteAcls { filters: vec![of_user.clone()] }, &policy),
            &|image| apply(image, &topics(size..size + 1), &policy),
            &|image| apply(image, &deletion(AclPatternFilter::Any), &policy),
            &|image| apply(image, &deletion(AclPatternFilter::Match), &policy),
        ];
        changes.map(|change| {
            let mut after = before.clone();
            let allocations = ALLOCATOR.allocations(|| change(&mut after));
            assert!(after.topics.touched_since(&before.topics).len() <= 1);
            assert!(after.configs.touched_since(&before.configs).len() <= 1);
            allocations
        })
    });
    assert!(small.iter().zip(large).all(|(small, large)| large <= 2 * small), "{small:?}, {large:?}");
}

#[test]
fn no_survivor_inherits_more_than_a_quarter_of_fifty_leaders() {
    let policy = Policy { config: BrokerConfig::default(), max_partitions_per_request: 10_000 };
    let broker = |id: i32| {
        let (rack, directories) = (Some((id % 3).to_string()), vec![Uuid::from_u128(1 + id as u128)]);
        Change::BrokerRegistered(BrokerRegistration {
            fenced: false,
            rack,
            directories,
            ..BrokerRegistration::example(id)
        })
    };
    for partitions in [1, 3, 6, 12, 30] {
        let mut image = MetadataImage::default();
        image.apply_all(&Vec::from_iter((0..12).map(broker))).unwrap();
        for number in 0..600 / partitions as usize {
            let mut request = topics(number..number + 1);
            (request.topics[0].partitions, request.topics[0].replication_factor) = (partitions, 3);
            apply(&mut image, &request, &policy);
        }
        for leader in (0..12).map(BrokerId) {
            let inherited = Vec::from_iter((0..12).map(|id| image.topics.successions(leader, BrokerId(id))));
            let led: usize = inherited.iter().sum();
            assert!(led > 0 && inherited.iter().all(|count| 4 * count <= led), "{partitions}: {inherited:?}");
        }
    }
}

#[test]
fn the_index_finds_the_acls_that_a_filter_selects() {
    let mut all = Vec::from_iter((0..27).map(|n| acl([1, 12, 2][n % 3], n / 3 % 3, n / 9)));
    all.extend(all.clone().into_iter().map(|mut acl| {
        acl.pattern.kind = AclPatternType::Prefixed;
        acl
    }));
    all.push(AclBinding {
        pattern: AclPattern { name: "*".into(), ..all[0].pattern.clone() },
        ..acl(0, 1, 1)
    });
    let mut image = MetadataImage::default();
    image.apply_all(&Vec::from_iter(all.iter().cloned().map(Change::AclAdded))).unwrap();
    all.sort();
    let patterns =
        [AclPatternFilter::Any, AclPatternFilter::Match, AclPatternFilter::Only(AclPatternType::Prefixed)];
    for (pattern, n) in patterns.into_iter().flat_map(|pattern| (0..16).map(move |n| (pattern, n))) {
        let name = [None, Some("t12"), Some("t123"), Some("*")][n % 4].map(String::from);
        let (principal, host) = ((n & 4 > 0).then(|| "User:1".into()), (n & 8 > 0).then(|| "host-1".into()));
        let filter = AclFilter { pattern, name, principal, host, ..AclFilter::default() };
        let mut found = Vec::from_iter(filter.select(&image));
        found.sort();
        assert!(found.iter().eq(all.iter().filter(|acl| filter.selects(acl))), "{filter:?}");
    }
}
