//! Consumer groups: converts all versions of a request to one command for the group coordinator, and its reply to a
//! response.

mod admin;
mod consumer;
mod consumer_describe;
mod describe;
mod displaced_offsets;
mod find_coordinator;
mod heartbeat;
mod history;
mod leadership;
mod membership;
mod offset_topic_ids;
mod offset_turns;
mod offsets;
mod queue_commits;
mod share;
mod share_describe;
mod share_offsets;
mod start_offsets;
mod streams;
mod transactional_offsets;

pub(super) use consumer::serve_bare_heartbeat;

use super::ApiReply;
use super::authorizer::{Authorized, Resource};
use super::context::Context;
use bytes::Bytes;
use common::types::ErrorCode;
use coordinator::group::groups::GroupCoordinator;
use coordinator::group::machine::GroupMachine;
use futures_util::future::maybe_done;
use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use transport::wire::text;

/// Sends a command to the coordinator, with the proof that the client may do so. Commands take effect in the order of
/// their requests; the response may wait.
async fn call<A, T, F>(
    cx: &Context,
    _right: Authorized,
    command: impl FnOnce(Arc<GroupCoordinator>) -> F,
    response: A,
) -> ApiReply<T>
where
    F: Future + Send + 'static,
    F::Output: Send,
    A: FnOnce(F::Output) -> T + Send + 'static,
    T: Send + 'static,
{
    let reply = command(cx.node.services.groups.clone());
    ApiReply::of(async move { response(reply.await) }).await
}

/// The message of GROUP_ID_NOT_FOUND for a request that wanted a group of this `kind`, and `found` another or none.
fn not_found(group: &str, kind: &str, found: Option<&str>) -> Option<StrBytes> {
    super::reply::message(match found {
        Some(found) if found != kind => format!("Group {group} is not a {kind} group, but a {found} group."),
        _ => format!("Group {group} was not found."),
    })
}

/// Checks the right to one group.
fn authorize(cx: &Context, operation: Operation, group: &str) -> Result<Authorized, ErrorCode> {
    cx.authorize(operation, Resource::Group(group))
}

/// Starts all commands in order before it waits for the first, so that commands of one request for several groups are
/// not overtaken by later requests.
async fn in_order<F: Future>(commands: impl Iterator<Item = F>) -> Vec<F::Output> {
    let mut started: Vec<_> = commands.map(|command| Box::pin(maybe_done(command))).collect();
    poll_fn(|cx| {
        for command in &mut started {
            // The result is taken below.
            let _ = command.as_mut().poll(cx);
        }
        Poll::Ready(())
    })
    .await;
    let mut replies = Vec::with_capacity(started.len());
    for mut command in started {
        command.as_mut().await;
        replies.extend(command.as_mut().take_output());
    }
    replies
}

/// Reads the groups with one query for each shard. The results have the order of `names`.
async fn query_each<R: Send + 'static>(
    groups: &GroupCoordinator,
    names: &[String],
    query: impl Fn(&GroupMachine, &str) -> R + Sync,
) -> Vec<Result<R, ErrorCode>> {
    let mut shards = BTreeMap::<i32, Vec<usize>>::new();
    for (nth, name) in names.iter().enumerate() {
        shards.entry(groups.partition_of(name)).or_default().push(nth);
    }
    let mut queries = vec![];
    for own in shards.values() {
        let read =
            |machine: &GroupMachine| Vec::from_iter(own.iter().map(|nth| query(machine, &names[*nth])));
        queries.push(groups.query(&names[own[0]], read));
    }
    let replies = in_order(queries.into_iter()).await;
    let mut results = Vec::from_iter(names.iter().map(|_| Err(ErrorCode::NotCoordinator)));
    for (own, reply) in shards.values().zip(replies) {
        match reply {
            Ok(found) => own.iter().zip(found).for_each(|(nth, found)| results[*nth] = Ok(found)),
            Err(code) => own.iter().for_each(|nth| results[*nth] = Err(code)),
        }
    }
    results
}

fn client_id(cx: &Context) -> String {
    cx.header.client_id.as_ref().map(string).unwrap_or_default()
}

/// The address of the client, in the format of DescribeGroups: `/127.0.0.1`.
fn client_host(cx: &Context) -> String {
    format!("/{}", cx.peer.host())
}

fn string(text: &StrBytes) -> String {
    text.to_string()
}

/// Copies bytes that the group will keep, so that they do not keep the request's frame in memory.
fn copied(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

fn code<T>(outcome: &Result<T, ErrorCode>) -> i16 {
    outcome.as_ref().err().map_or(0, |error| error.code())
}

fn code_of(error: Option<ErrorCode>) -> i16 {
    error.map_or(0, |error| error.code())
}

fn name_of(topic: &TopicName) -> String {
    topic.to_string()
}

#[cfg(test)]
mod tests {
    use super::in_order;
    use futures_util::FutureExt;
    use parking_lot::Mutex;
    use tokio::sync::Semaphore;

    #[tokio::test]
    async fn commands_start_in_order_before_the_first_reply() {
        let started = Mutex::new(vec![]);
        let gate = Semaphore::new(0);
        let command = async |at: usize| {
            started.lock().push(at);
            gate.acquire().await.map(|_| at)
        };
        let mut running = Box::pin(in_order((0..300).map(command)));
        assert!(running.as_mut().now_or_never().is_none());
        let all: Vec<usize> = (0..300).collect();
        assert_eq!(*started.lock(), all);
        gate.add_permits(1);
        assert_eq!(running.await.into_iter().collect::<Result<Vec<_>, _>>().unwrap(), all);
    }
}
