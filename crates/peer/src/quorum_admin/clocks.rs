//! Reads the clocks of other nodes, for the guard of this node's clock.

use super::{AdminRequest, QuorumAdmin, QuorumError};
use crate::message::{decode, encode};
use bytes::Bytes;
use common::seam::{Clock, ClockReading};
use common::types::Wall;
use futures_util::future::join_all;
use std::time::Duration;

/// Observers are asked only up to this number of members, so that a large cluster needs few connections.
const MAX_MEMBERS: usize = 9;
const TIMEOUT: Duration = Duration::from_secs(2);

/// The system time and the trusted time, in milliseconds since the epoch.
type Answer = Result<(i64, Option<i64>), QuorumError>;

impl QuorumAdmin {
    /// The clock of this node.
    pub fn clock(&self) -> Clock {
        self.clock
    }

    /// `None` unless this node reaches a majority of the voters.
    pub async fn other_clocks(&self) -> Option<Vec<ClockReading>> {
        let status = self.quorum.status().borrow().clone();
        let (request, voters) = (encode(&AdminRequest::Clock), &status.voters);
        let mut asked = vec![];
        for (member, address) in voters.iter().chain(&status.learners).take(MAX_MEMBERS.max(voters.len())) {
            if *member != status.node_id {
                asked.push(self.client.ask_member(*member, address, &request, TIMEOUT));
            }
        }
        let answers = join_all(asked).await;
        let other_voters = voters.len() - usize::from(voters.contains_key(&status.node_id));
        let missing = answers[..other_voters].iter().filter(|answer| answer.is_err()).count();
        let readings = answers.iter().flatten().filter_map(|answer| decode_reading(answer));
        (2 * missing < voters.len()).then(|| readings.collect())
    }
}

pub(super) fn encode_reading(reading: ClockReading) -> Bytes {
    encode(&Answer::Ok((reading.system.unix_ms(), reading.trusted.map(Wall::unix_ms))))
}

fn decode_reading(answer: &[u8]) -> Option<ClockReading> {
    let (system, trusted) = decode::<Answer>(answer)?.ok()?;
    Some(ClockReading { system: Wall::from_unix_ms(system), trusted: trusted.map(Wall::from_unix_ms) })
}
