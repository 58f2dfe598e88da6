//! The same rights, granted and denied through the groups in tokens. Each user is in a group of its own name.

use super::requests::share_group_heartbeat;
use super::{ADMIN, Right, acl, assert_same, create_acls, results_with, rights, start_with, users};
use crate::fixtures::recordings::recording;
use crate::security::tokens::{HANDLER, UNSIGNED, unsigned_token};
use crate::support::process::poll;
use crate::support::wire::{Wire, text};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use serde_json::json;
use transport::messages::share_fetch_request::{FetchPartition, FetchTopic};
use transport::messages::{FindCoordinatorRequest, ShareFetchRequest};
use transport::sasl::bearer_message;

const DENY: i8 = 2;

const TOKENS: [(&str, &str); 3] = [
    ("sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER"),
    (HANDLER, UNSIGNED),
    ("drave.oauthbearer.groups.claim", "groups"),
];

fn log_in(wire: &mut Wire, user: &str, groups: &[&str]) {
    let token = unsigned_token(json!({"sub": user, "exp": 4_000_000_000_u64, "groups": groups}));
    wire.call(1, &SaslHandshakeRequest::default().with_mechanism(text("OAUTHBEARER")));
    let login = SaslAuthenticateRequest::default()
        .with_auth_bytes(bearer_message(&token, &Default::default()).into());
    assert!(wire.call(2, &login).auth_bytes.is_empty());
}

fn results(acls: Vec<AclCreation>) -> String {
    let (broker, _ports) = start_with(&TOKENS, "info,openraft=off");
    results_with(&broker.address(), true, acls, |user| {
        let mut wire = Wire::connect(&broker.address());
        log_in(&mut wire, user, &["staff", user]);
        wire
    })
}

fn group_acl(user: &str, right: &Right) -> AclCreation {
    acl(user, right).with_principal(text(format!("Group:{user}")))
}

/// A delegation token outlives the login, so the right to create one for another user must be the user's own.
#[test]
fn rights_that_a_group_is_granted_have_the_same_effects() {
    let granted = |user: &str, right: &Right| {
        if right.0 == "user:create-tokens" { acl(user, right) } else { group_acl(user, right) }
    };
    let acls =
        users().iter().flat_map(|(user, rights)| rights.iter().map(|right| granted(user, right))).collect();
    assert_same(&results(acls), &recording("rights.txt"));
}

/// Whether an Allow ACL for one of the `held` rights includes another one.
fn has(held: &[Right], (name, ..): &Right) -> bool {
    let (resource, operation) = name.split_once(':').unwrap();
    let wider: &[&str] = match operation {
        "describe" => &["read", "write", "delete", "alter"],
        "describe-configs" => &["alter-configs"],
        _ => &[],
    };
    wider.iter().chain([&operation]).any(|it| held.iter().any(|right| right.0 == format!("{resource}:{it}")))
}

/// Each user is allowed everything, and its group is denied the rights that the user lacks in the recording. A
/// delegation token would escape those denials.
#[test]
fn rights_that_a_group_is_denied_have_the_same_effects() {
    let (mut acls, mut refusals) = (vec![], String::new());
    for (user, held) in users() {
        let lacking = Vec::from_iter(rights().into_iter().filter(|right| !has(&held, right)));
        acls.extend(rights().iter().map(|right| acl(&user, right)));
        acls.extend(lacking.iter().map(|right| group_acl(&user, right).with_permission_type(DENY)));
        if user.starts_with('-') && !lacking.is_empty() {
            refusals += &format!("    {user}: 65\n");
        }
    }
    let expected = recording("rights.txt").replace(
        "CreateDelegationToken: without rights 0, with all 0\n",
        &format!("CreateDelegationToken: without rights 65, with all 0\n{refusals}"),
    );
    assert_same(&results(acls), &expected);
}

/// A large session skips its idle partitions, including the check of their permissions.
#[test]
fn a_new_token_applies_to_the_idle_partitions_of_a_share_session() {
    const PARTITIONS: i32 = 20;
    const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
    let (broker, _ports) = start_with(&TOKENS, "info,openraft=off");
    let mut admin = Wire::log_in(&broker.address(), ADMIN, ADMIN);
    let topic = admin.create_topic("jobs", PARTITIONS);
    let [topics, groups] = [2, 3].map(|resource| (String::new(), resource, 3));
    create_acls(&mut admin, vec![group_acl("shop", &topics), acl("ann", &groups)]);
    let mut wire = Wire::connect(&broker.address());
    log_in(&mut wire, "ann", &["shop"]);
    wire.call(4, &FindCoordinatorRequest::default().with_coordinator_keys(vec![text("workers")]));
    let join = share_group_heartbeat("workers", "jobs");
    poll(|| wire.call(1, &join).assignment.filter(|it| !it.topic_partitions.is_empty()))
        .expect("an assignment");
    let partitions = (0..PARTITIONS).map(|index| FetchPartition::default().with_partition_index(index));
    let mut added = vec![FetchTopic::default().with_topic_id(topic).with_partitions(partitions.collect())];
    let mut epochs = 0..;
    let mut refusals = |wire: &mut Wire| {
        let request = ShareFetchRequest::default()
            .with_group_id(Some(join.group_id.clone()))
            .with_member_id(Some(join.member_id.clone()))
            .with_share_session_epoch(epochs.next().unwrap())
            .with_max_wait_ms(200)
            .with_min_bytes(1)
            .with_max_records(1)
            .with_topics(std::mem::take(&mut added));
        let partitions = wire.call(1, &request).responses.into_iter().flat_map(|topic| topic.partitions);
        partitions.filter(|partition| partition.error_code == TOPIC_AUTHORIZATION_FAILED).count() as i32
    };
    assert_eq!([(); 3].map(|()| refusals(&mut wire)), [0; 3]);
    log_in(&mut wire, "ann", &[]);
    assert_eq!(refusals(&mut wire), PARTITIONS);
}
