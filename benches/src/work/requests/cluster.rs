//! The topics, groups and ACLs about which the requests ask. They stay until the broker ends.

use super::size;
use crate::load::group::{await_coordinator, commit};
use crate::load::many::on_this_thread;
use crate::load::topics;
use crate::load::wire::{Wire, accepted, name};
use crate::system::System;
use crate::work::Scale;
use anyhow::Result;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateAclsRequest, CreateTopicsRequest};
use transport::wire::text;

/// Of each topic except [`WIDE`].
const PARTITIONS: i32 = 9;
/// Has a partition for each member of a large group, and is created last.
pub const WIDE: &str = "wide";

/// Each is a topic, and a group with an offset in it.
pub fn names(scale: &Scale) -> Vec<String> {
    (0..size(scale)).map(|nth| format!("shop.orders.region-{nth}")).collect()
}

pub fn prepare(system: &System, scale: &Scale) -> Result<()> {
    let (mut wire, names) = (Wire::connect(system.address())?, names(scale));
    let is_wide = topics::about(WIDE).with_allow_auto_topic_creation(false);
    if wire.ask(topics::METADATA, &is_wide)?.topics[0].error_code == 0 {
        return Ok(());
    }
    on_this_thread(await_coordinator(system.address()))?;
    for some in names.chunks(100) {
        let layout = CreatableTopic::default().with_num_partitions(PARTITIONS).with_replication_factor(1);
        let wanted = some[1..].iter().map(|topic| layout.clone().with_name(name(topic))).collect();
        let created =
            wire.ask(5, &CreateTopicsRequest::default().with_topics(wanted).with_timeout_ms(60_000))?;
        created.topics.iter().try_for_each(|topic| accepted(topic.error_code, "a new topic"))?;
        // A broker creates logs in order, so this also waits for the others.
        system.create(&some[0], PARTITIONS, &[])?;
    }
    names.iter().try_for_each(|name| commit(&mut wire, name, name))?;
    let created =
        wire.ask(2, &CreateAclsRequest::default().with_creations(names.iter().map(may_read).collect()))?;
    created.results.iter().try_for_each(|result| accepted(result.error_code, "a new ACL"))?;
    system.create(WIDE, size(scale) as i32, &[]).map(drop)
}

fn may_read(topic: &String) -> AclCreation {
    const TOPIC: i8 = 2;
    const LITERAL: i8 = 3;
    const READ: i8 = 3;
    const ALLOW: i8 = 3;
    let acl = AclCreation::default().with_resource_type(TOPIC).with_resource_name(text(topic));
    let acl =
        acl.with_resource_pattern_type(LITERAL).with_principal(text("User:reader")).with_host(text("*"));
    acl.with_operation(READ).with_permission_type(ALLOW)
}
