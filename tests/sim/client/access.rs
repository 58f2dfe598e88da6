//! Clients of a cluster with SASL and ACLs: one without any right, and one whose rights and password change.

use super::wire::{Wire, text};
use super::{Client, PORT, Phase, RETRY_INTERVAL};
use crate::net::address;
use bytes::Bytes;
use config::Secret;
use config::security::{Mechanism, NodeLogin};
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::*;
use std::io;
use tokio::time::sleep;
use transport::sasl::{ClientExchange, ScramHash};

/// Users of PLAIN; their passwords are their names. The nodes and the other clients are super users.
pub const NODE: &str = "node";
pub const CLIENT: &str = "client";
pub const INTRUDER: &str = "intruder";
pub const GUEST: &str = "guest";

const TOPIC: &str = "orders";
const DENIED: i16 = 29;
const TOPIC_TYPE: i8 = 2;
const LITERAL: i8 = 3;
const DESCRIBE: i8 = 8;
const ALLOW: i8 = 3;
const ITERATIONS: i32 = 4_096;
const SHA_256: i8 = 1;

pub fn plain(user: &str) -> ClientExchange {
    login(Mechanism::Plain, user, user)
}

fn login(mechanism: Mechanism, user: &str, password: &str) -> ClientExchange {
    ClientExchange::new(NodeLogin { mechanism, user: user.into(), password: Secret::new(password) })
}

/// Sends requests that must all be refused, until the phase ends.
pub async fn intrude(client: Client) {
    let client = Client { user: Some(INTRUDER), ..client };
    while client.phase() == Phase::Work {
        client.pause(300).await;
        let Ok(mut broker) = client.any_broker().await else { continue };
        let _ = try_to_intrude(&client, &mut broker).await;
    }
}

async fn try_to_intrude(client: &Client, broker: &mut Wire) -> io::Result<()> {
    let named = vec![MetadataRequestTopic::default().with_name(Some(TopicName(text(TOPIC))))];
    let known = broker.call(9, &MetadataRequest::default().with_topics(Some(named))).await?;
    let data = PartitionProduceData::default().with_records(Some(Bytes::from_static(b"intruded")));
    let data = TopicProduceData::default().with_name(TopicName(text(TOPIC))).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(1_000).with_topic_data(vec![data]);
    let produced = broker.call(9, &request).await?;
    let mut codes = vec![known.topics[0].error_code, produced.responses[0].partition_responses[0].error_code];
    for replica in [-1, 1, 2] {
        let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default().with_topic(TopicName(text(TOPIC))).with_partitions(vec![partition]);
        let request = FetchRequest::default().with_replica_id(BrokerId(replica)).with_max_bytes(1 << 20);
        let fetched = broker.call(11, &request.with_session_epoch(-1).with_topics(vec![topic])).await?;
        codes.push(fetched.responses[0].partitions[0].error_code);
    }
    if codes.iter().any(|code| *code != DENIED) {
        client.history.violated(format!("the user without rights got the results {codes:?}"));
    }
    Ok(())
}

/// Grants a right to the guest and takes it away, and creates and removes a SCRAM user. Once a broker has confirmed a
/// change, its clients are treated accordingly.
pub async fn change_rights(client: Client) {
    while client.phase() == Phase::Work {
        client.pause(2_000).await;
        let broker = client.brokers[client.below(client.brokers.len())];
        for is_granted in [true, false] {
            if let Err(error) = change(&client, broker, is_granted).await {
                tracing::debug!(%error, "the outcome of a change of rights is unknown");
            }
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn change(client: &Client, broker: u8, is_granted: bool) -> io::Result<()> {
    let at = address(broker, PORT);
    let mut admin = client.connect(at).await?;
    set_right(&mut admin, is_granted).await?;
    set_user(&mut admin, is_granted).await?;
    let mut guest = Client { user: Some(GUEST), ..client.clone() }.connect(at).await?;
    let named = vec![MetadataRequestTopic::default().with_name(Some(TopicName(text(TOPIC))))];
    let known = guest.call(9, &MetadataRequest::default().with_topics(Some(named))).await?;
    let is_permitted = known.topics[0].error_code != DENIED;
    let logged_in = match Wire::connect(at).await?.log_in(&login(Mechanism::ScramSha256, "scram", "s")).await
    {
        Ok(()) => true,
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => false,
        Err(error) => return Err(error),
    };
    // The process that confirmed the changes still runs.
    admin.call(0, &ListGroupsRequest::default()).await?;
    if (is_permitted, logged_in) != (is_granted, is_granted) {
        let what = format!("right {is_permitted}, login {logged_in}, although both are {is_granted}");
        client.history.violated(format!("broker {broker}: {what}"));
    }
    Ok(())
}

fn checked(code: i16) -> io::Result<()> {
    if code == 0 { Ok(()) } else { Err(io::Error::other(format!("error {code}"))) }
}

async fn set_right(admin: &mut Wire, is_granted: bool) -> io::Result<()> {
    let principal = text(format!("User:{GUEST}"));
    if !is_granted {
        let filter = DeleteAclsFilter::default()
            .with_resource_type_filter(TOPIC_TYPE)
            .with_pattern_type_filter(LITERAL)
            .with_resource_name_filter(Some(text(TOPIC)))
            .with_principal_filter(Some(principal))
            .with_host_filter(None)
            .with_operation(DESCRIBE)
            .with_permission_type(ALLOW);
        let answer = admin.call(3, &DeleteAclsRequest::default().with_filters(vec![filter])).await?;
        return checked(answer.filter_results[0].error_code);
    }
    let acl = AclCreation::default()
        .with_resource_type(TOPIC_TYPE)
        .with_resource_pattern_type(LITERAL)
        .with_resource_name(text(TOPIC))
        .with_principal(principal)
        .with_host(text("*"))
        .with_operation(DESCRIBE)
        .with_permission_type(ALLOW);
    let answer = admin.call(3, &CreateAclsRequest::default().with_creations(vec![acl])).await?;
    checked(answer.results[0].error_code)
}

async fn set_user(admin: &mut Wire, exists: bool) -> io::Result<()> {
    let request = AlterUserScramCredentialsRequest::default();
    let name = text("scram");
    let request = if exists {
        let salted = ScramHash::Sha256.salted_password("s", b"salt", ITERATIONS);
        let new = ScramCredentialUpsertion::default().with_name(name).with_mechanism(SHA_256);
        let new = new.with_iterations(ITERATIONS).with_salt(Bytes::from_static(b"salt"));
        request.with_upsertions(vec![new.with_salted_password(salted.into())])
    } else {
        let removed = ScramCredentialDeletion::default().with_name(name).with_mechanism(SHA_256);
        request.with_deletions(vec![removed])
    };
    checked(admin.call(0, &request).await?.results[0].error_code)
}
