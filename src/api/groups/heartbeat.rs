//! The common part of ConsumerGroupHeartbeat, ShareGroupHeartbeat and StreamsGroupHeartbeat.

use super::{authorize, call, find_coordinator, not_found, text};
use crate::api::ApiReply;
use crate::api::authorizer::{Authorized, Resource};
use crate::api::context::Context;
use common::types::{ErrorCode, Mono};
use coordinator::group::groups::GroupCoordinator;
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use metadata::change::Operation;
use std::sync::Arc;
use std::time::Duration;

/// The heartbeats of one kind of group. `T` is their response.
pub(super) struct HeartbeatApi<T> {
    /// The kind in messages to the user.
    pub kind: &'static str,
    pub is_enabled: fn(&Context, &MetadataImage) -> bool,
    /// Advice for the user of a client, which logs it.
    pub explanation: fn(ErrorCode) -> Option<&'static str>,
    /// Makes a response with an error code and its message.
    pub failed: fn(i16, Option<StrBytes>) -> T,
}

impl<T: Send + 'static> HeartbeatApi<T> {
    /// Checks the rights to the group and to the topics that the client names.
    pub fn authorize<'a>(
        &self,
        cx: &Context,
        group: &str,
        mut topics: impl Iterator<Item = &'a str>,
    ) -> Result<Authorized, ErrorCode> {
        let image = cx.image();
        if !(self.is_enabled)(cx, &image) {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let right = authorize(cx, Operation::Read, group)?;
        if !topics.all(|topic| cx.may(&image, Operation::Describe, Resource::Topic(topic))) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        Ok(right)
    }

    /// Without a `reason`, the response has the explanation of the code.
    pub fn refusal(&self, code: ErrorCode, reason: Option<StrBytes>) -> T {
        let message = reason.or_else(|| (self.explanation)(code).map(text));
        (self.failed)(code.code(), message)
    }

    /// Runs a heartbeat once its group is loaded. `response` is for a heartbeat that the group accepts.
    pub async fn serve<A, F>(
        &'static self,
        cx: &Context,
        right: Authorized,
        group: String,
        heartbeat: impl FnOnce(Arc<GroupCoordinator>) -> F,
        response: impl FnOnce(A) -> T + Send + 'static,
    ) -> ApiReply<T>
    where
        A: Send + 'static,
        F: Future<Output = Result<A, ErrorCode>> + Send + 'static,
    {
        find_coordinator::loaded(cx, &group).await;
        let run = |groups| explained(cx.clone(), group, self.kind, cx.now().mono, heartbeat(groups));
        let respond = move |reply| match reply {
            Ok(accepted) => response(accepted),
            Err((code, reason)) => self.refusal(code, reason),
        };
        call(cx, right, run, respond).await
    }
}

/// Runs a heartbeat that began at `since`, for a group of this `kind`. A refusal whose error code stands for several
/// reasons comes with the reason. Only a client that may describe the group learns whether it exists.
async fn explained<A>(
    cx: Context,
    group: String,
    kind: &'static str,
    since: Mono,
    heartbeat: impl Future<Output = Result<A, ErrorCode>>,
) -> Result<A, (ErrorCode, Option<StrBytes>)> {
    let code = match heartbeat.await {
        Ok(accepted) => return Ok(accepted),
        Err(code) => code,
    };
    let groups = &cx.node.services.groups;
    let reason = match code {
        ErrorCode::GroupMaxSizeReached if groups.has_reached_memory_limit(&group, since) => Some(text(
            "The group has reached its coordinator's memory limit for group members. Raise \
             drave.group.member.memory.bytes on the brokers.",
        )),
        ErrorCode::GroupIdNotFound if cx.may(&cx.image(), Operation::Describe, Resource::Group(&group)) => {
            let found = groups.query(&group, |machine| machine.kind_of(&group)).await;
            found.ok().and_then(|found| not_found(&group, kind, found))
        }
        _ => None,
    };
    Err((code, reason))
}

/// The heartbeat interval in a response with this member epoch. A member that leaves sends no more heartbeats.
pub(super) fn interval_ms(epoch: i32, interval: Duration) -> i32 {
    if epoch < 0 { 0 } else { interval.as_millis() as i32 }
}
