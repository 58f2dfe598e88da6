//! Priorities of a share group across brokers. A member fetches from each leader separately, so a leader has to ask the
//! others which topics they have records of.

use super::VERSION;
use super::broker_connector::BrokerConnector;
use super::message::{decode, encode};
use super::service::reply;
use common::types::{BrokerId, Uuid};
use futures_util::future::join_all;
use metadata::MetadataImage;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use transport::wire::header::SHARE_TURNS;
use transport::wire::{Outgoing, RequestFrame};

/// A ShareFetch waits for the responses. A slower broker counts as one without records.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(100);

/// The position of one share session in the order of topics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionTurns {
    /// The virtual time of the session.
    pub clock: u64,
    /// The topics with available records, and the virtual time of their next turns. `None` stands for all topics
    /// without a priority.
    pub ready: Vec<(Option<Uuid>, u64)>,
}

/// Asks the other brokers about their sessions with a member.
pub struct ShareTurnsClient {
    pub me: BrokerId,
    /// Not shared with other APIs, whose responses wait for replication.
    pub brokers: BrokerConnector,
}

impl ShareTurnsClient {
    pub async fn ask(&self, image: &MetadataImage, group: &str, member: &str) -> Vec<SessionTurns> {
        let body = &encode(&(group, member));
        let others = image.brokers.alive().filter(|broker| broker.id != self.me);
        let calls: Vec<_> = others.map(|broker| self.call(broker.id, body)).collect();
        join_all(calls).await.into_iter().flatten().collect()
    }

    async fn call(&self, to: BrokerId, body: &[u8]) -> Option<SessionTurns> {
        decode(&self.brokers.client(to)?.call(SHARE_TURNS, VERSION, body, RESPONSE_TIMEOUT).await.ok()?)
    }
}

/// Serves a request of another broker. `turns` takes the group and the member.
pub fn serve_share_turns(frame: &RequestFrame, turns: impl FnOnce(&str, &str) -> SessionTurns) -> Outgoing {
    if frame.header.version != VERSION {
        return Outgoing::Close("unknown private API version");
    }
    let request: Option<(String, String)> = decode(&frame.body);
    reply(frame.header.correlation_id, request.map(|(group, member)| encode(&turns(&group, &member))))
}
