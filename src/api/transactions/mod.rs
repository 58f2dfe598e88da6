//! Transactions: converts all versions of a request to one command for the transaction coordinator.
//!
//! ```text
//!   producer ── InitProducerId, EndTxn ──► coordinator ── WriteTxnMarkers ──► partition leaders
//!      └─────── Produce ──► partition leader ── AddPartitionsToTxn ──► coordinator
//! ```

mod admin;
mod broker_calls;
mod coordinator_broker;
mod markers;
mod requests;
mod verification;

pub(super) use broker_calls::serve as serve_broker_call;
pub(super) use coordinator_broker::loaded;
pub(super) use markers::serve as write_markers;
pub(super) use verification::{Verification, verify};

use common::types::ErrorCode;

/// PRODUCER_FENCED, or the error that clients had before it.
fn fenced(code: ErrorCode, knows_fenced: bool) -> ErrorCode {
    match code {
        ErrorCode::ProducerFenced if !knows_fenced => ErrorCode::InvalidProducerEpoch,
        code => code,
    }
}
