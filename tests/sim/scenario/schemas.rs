//! Clients register and permanently delete schemas at random nodes, while leaders crash and `trouble` happens.

use super::{Cluster, Outcome, Work};
use crate::client::{Client, PORT, Phase};
use crate::nemesis::Nemesis;
use crate::net::{Machine, address};
use crate::setup::Setup;
use crate::world::World;
use futures_util::future::FutureExt;
use kafka_protocol::messages::DescribeClusterRequest;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::disk::fault::Rng;
use transport::wire::tagged::SCHEMA_REQUEST;

/// In ms.
const TROUBLE_TIME: u64 = 8_000;
const TIMEOUT: u64 = 60_000;
const WRITERS: usize = 3;
pub const LISTENER: (&str, &str) = ("drave.schema.registry.listeners", ":8081");

/// By id: the subjects that were told this id. Each subject has a schema of its own.
pub type Acknowledged = Arc<Mutex<BTreeMap<u64, Vec<String>>>>;

pub fn run(seed: u64) -> Outcome {
    let overrides = vec![LISTENER];
    let setup =
        |rng: &mut Rng| Setup { is_secured: false, takes_votes: false, overrides, ..Setup::draw(rng) };
    let (acknowledged, mut reader) = (Acknowledged::default(), None);
    let mut cluster = Cluster::start(seed, setup, |client| {
        reader = Some(client.clone());
        writers(client, &acknowledged)
    });
    let world = &mut cluster.world;
    let reader = reader.expect("the clients have started");
    replace_leaders(world, &reader, &acknowledged);
    let (end, mut nemesis) = (world.now() + TROUBLE_TIME, Nemesis::new(world));
    while world.now() < end {
        nemesis.step(world);
        world.tick();
    }
    nemesis.heal(world);
    cluster.recover(|world| nemesis.restart_ended(world));
    let acknowledged = acknowledged.lock().clone();
    cluster.world.complete(verify(&reader, &acknowledged));
    cluster.verify()
}

pub fn writers(client: &Client, acknowledged: &Acknowledged) -> Work {
    (0..WRITERS).map(|writer| register(client.clone(), writer, acknowledged.clone()).boxed()).collect()
}

/// One leader crashes just after an acknowledgement. The next is cut off, and must not deny its successor's ids.
fn replace_leaders(world: &mut World, client: &Client, acknowledged: &Acknowledged) {
    let await_progress = |world: &mut World| {
        let wanted = acknowledged.lock().len() + 2 * WRITERS;
        let has_progress =
            world.run_until(TIMEOUT, |world| acknowledged.lock().len() > wanted && leader(world).is_some());
        assert!(has_progress, "no schema is registered\n{}", world.state());
    };
    await_progress(world);
    let crashed = leader(world).expect("it was awaited");
    world.kill(crashed);
    await_progress(world);
    world.start(crashed);
    super::wait_until_healthy(world);
    let isolated = leader(world).expect("a healthy cluster");
    super::cut_off(world, isolated, true);
    await_progress(world);
    let kept =
        acknowledged.lock().iter().rfind(|(_, subjects)| !subjects[0].starts_with("w0")).map(|it| *it.0);
    let (node, target) =
        (world.places[isolated].hardware.id, format!("/schemas/ids/{}", kept.expect("an id")));
    let response = world.complete(exchange(client, node, "GET", &target, Value::Null));
    assert!(response.is_none_or(|response| response["status"] != 404), "the old leader denies {target}");
    super::cut_off(world, isolated, false);
    super::wait_until_healthy(world);
}

fn leader(world: &World) -> Option<usize> {
    let topic = world.views().first()?.1.metadata.image().topics.by_name("_schemas")?.id;
    Some(world.leader(common::types::TopicPartition { topic, partition: 0 })?.0)
}

pub fn schema_of(subject: &str) -> String {
    format!(r#"{{"type":"fixed","name":"{subject}","size":1}}"#)
}

/// The first writer deletes its schemas again.
async fn register(client: Client, writer: usize, acknowledged: Acknowledged) {
    for nth in (0..).take_while(|_| client.phase() == Phase::Work) {
        client.pause(300).await;
        let (subject, node) =
            (format!("w{writer}_{nth}"), client.brokers[client.below(client.brokers.len())]);
        let body = json!({"schema": schema_of(&subject)});
        let Some(added) = ask(&client, node, "POST", &format!("/subjects/{subject}/versions"), body).await
        else {
            continue;
        };
        acknowledged.lock().entry(added["id"].as_u64().expect("an id")).or_default().push(subject.clone());
        for query in ["", "?permanent=true"].iter().filter(|_| writer == 0) {
            ask(&client, node, "DELETE", &format!("/subjects/{subject}{query}"), Value::Null).await;
        }
    }
}

pub async fn verify(client: &Client, acknowledged: &BTreeMap<u64, Vec<String>>) {
    for &node in &client.brokers {
        let all = ask(client, node, "GET", "/schemas", Value::Null).await.expect("a healthy cluster");
        for (id, subjects) in acknowledged {
            assert_eq!(subjects.len(), 1, "id {id} was assigned to {subjects:?}");
            match all.as_array().expect("a list").iter().find(|it| it["id"] == *id) {
                Some(found) => assert_eq!(found["schema"], schema_of(&subjects[0]), "id {id} on node {node}"),
                None => assert!(subjects[0].starts_with("w0"), "node {node} lacks id {id}"),
            }
        }
    }
}

/// `None` after any error.
pub async fn ask(client: &Client, node: Machine, method: &str, target: &str, body: Value) -> Option<Value> {
    let response =
        exchange(client, node, method, target, body).await.filter(|response| response["status"] == 200)?;
    serde_json::from_str(response["body"].as_str()?).ok()
}

async fn exchange(client: &Client, node: Machine, method: &str, target: &str, body: Value) -> Option<Value> {
    let field =
        json!({"method": method, "target": target, "body": body.to_string(), "accepts_new_fields": false});
    let request =
        DescribeClusterRequest::default().with_unknown_tagged_field(SCHEMA_REQUEST, field.to_string().into());
    let response = client.connect(address(node, PORT)).await.ok()?.call(0, &request).await.ok()?;
    serde_json::from_slice(response.unknown_tagged_fields.get(&SCHEMA_REQUEST)?).ok()
}
