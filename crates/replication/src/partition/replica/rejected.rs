//! The reasons for which an append is rejected, as Kafka's error codes.

use common::types::ErrorCode;
use storage::validate::InvalidRecords;

const READ_ONLY: &str = "the topic is a read-only mirror: produce to its source, or run drave mirror promote. A topic \
                         that is being restored from a backup is read-only too, until its restore has ended";

/// A rejected append. The log is unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppendRejected {
    pub code: ErrorCode,
    pub message: Option<String>,
    /// The invalid records: index in the batch, and reason.
    pub records: Vec<(i32, String)>,
    /// The append may succeed once the accepted schema ids are updated.
    pub needs_schemas: bool,
}

impl AppendRejected {
    pub fn needs_schemas(&self) -> bool {
        self.needs_schemas
    }
}

impl From<ErrorCode> for AppendRejected {
    fn from(code: ErrorCode) -> AppendRejected {
        let message = (code == ErrorCode::PolicyViolation).then(|| READ_ONLY.to_owned());
        AppendRejected { code, message, records: vec![], needs_schemas: false }
    }
}

pub(super) fn producer_error(error: &storage::producers::ProducerError) -> ErrorCode {
    use storage::producers::ProducerError;
    match error {
        ProducerError::Epoch { .. } => ErrorCode::InvalidProducerEpoch,
        ProducerError::Sequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
        ProducerError::NotTransactional { .. } => ErrorCode::InvalidTxnState,
        ProducerError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
    }
}

impl From<InvalidRecords> for AppendRejected {
    fn from(invalid: InvalidRecords) -> AppendRejected {
        let code = match &invalid {
            InvalidRecords::BatchCount
            | InvalidRecords::Magic(_)
            | InvalidRecords::Header(_)
            | InvalidRecords::Records(_) => ErrorCode::InvalidRecord,
            InvalidRecords::NoKeys { .. } => ErrorCode::InvalidRecord,
            InvalidRecords::Corrupt(_) => ErrorCode::CorruptMessage,
            InvalidRecords::TooLarge { .. } => ErrorCode::MessageTooLarge,
            InvalidRecords::Timestamps { .. } => ErrorCode::InvalidTimestamp,
        };
        let message = invalid.to_string();
        let records = match invalid {
            InvalidRecords::Timestamps { at } => record_errors(at, "its timestamp is out of range"),
            InvalidRecords::NoKeys { at } => record_errors(at, "it has no key"),
            _ => vec![],
        };
        AppendRejected { code, message: Some(message), records, needs_schemas: false }
    }
}

fn record_errors(records: Vec<i32>, reason: &str) -> Vec<(i32, String)> {
    records.into_iter().map(|index| (index, reason.to_owned())).collect()
}
