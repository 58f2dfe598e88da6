//! Recognises the abandoned first copy of a transactional producer's request.
//!
//! A producer whose request times out repeats it on a new connection. TCP can deliver the first copy during a later
//! transaction, which without KIP-890 has the same producer epoch. Only its connection tells that copy apart.

use common::types::{ErrorCode, Mono};

/// Refuses a request on a replaced connection. It is never sent: the broker closes the connection instead, so that a
/// client that still uses it repeats the request on a new one.
pub const REPLACED_CONNECTION: ErrorCode = ErrorCode::NetworkException;

/// The time at which a producer opened its newest connection.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NewestConnection(pub Mono);

impl NewestConnection {
    /// Notes the connection of a request, unless the producer has used a newer one.
    pub fn admit(&mut self, connected_at: Mono) -> Result<(), ErrorCode> {
        self.0 = self.0.max(connected_at);
        if connected_at == self.0 { Ok(()) } else { Err(REPLACED_CONNECTION) }
    }
}
