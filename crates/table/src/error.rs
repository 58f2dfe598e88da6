//! The reasons why the work on a table stops. It is retried after each of them.

use common::types::{BrokerId, ErrorCode};
use serde::{Deserialize, Serialize};
use tiered::TierError;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum TableError {
    #[error("the object store failed: {0}")]
    Store(String),
    #[error("the brokers are waiting for their lease on the object store")]
    AwaitsLease,
    #[error("its file {0} is missing, is corrupt, or was written by a later release")]
    Corrupt(String),
    #[error("the object store lacks its files")]
    Lost,
    #[error("another broker has committed to the table")]
    Superseded,
    #[error("{why}")]
    Forbidden { why: String, remedy: String },
    #[error("partition {0} is unavailable: {1}")]
    Partition(i32, String),
    #[error("broker {0} does not respond: {1}")]
    Broker(BrokerId, String),
    #[error("the controller is unavailable: {0}")]
    Controller(String),
    #[error("the schema registry is unavailable: {0}")]
    Registry(String),
    #[error("the table is moving to another broker, or is being created")]
    NoCommitter,
    #[error("drave.table.value is none")]
    Off,
    #[error("a Parquet file cannot be written: {0}")]
    Parquet(String),
}

pub(crate) type TableResult<T> = Result<T, TableError>;

impl From<TierError> for TableError {
    fn from(error: TierError) -> TableError {
        match error {
            TierError::Unchecked | TierError::AwaitsLease(_) => TableError::AwaitsLease,
            error => TableError::Store(error.to_string()),
        }
    }
}

impl From<parquet::errors::ParquetError> for TableError {
    fn from(error: parquet::errors::ParquetError) -> TableError {
        TableError::Parquet(error.to_string())
    }
}

impl TableError {
    pub fn of_partition(partition: i32, code: ErrorCode) -> TableError {
        TableError::Partition(partition, code.to_string())
    }

    pub fn of_controller(code: ErrorCode) -> TableError {
        TableError::Controller(code.to_string())
    }

    pub fn remedy(&self, topic: &str) -> String {
        match self {
            TableError::Store(_) => "restore the brokers' access to the object store".into(),
            TableError::AwaitsLease => {
                "wait for a minute after all brokers were down, and otherwise solve the problem of the store"
                    .into()
            }
            TableError::Corrupt(_) => {
                format!(
                    "restore the file, or run `drave table drop {topic}`, and create the table again from the log"
                )
            }
            TableError::Lost => format!(
                "mount or restore the store in drave.remote.storage.url; if the files are gone for good, run `drave \
                 table drop {topic}`, and create the table again from the log"
            ),
            TableError::Forbidden { remedy, .. } => remedy.clone(),
            TableError::Parquet(_) => format!("this is a bug; {}", common::seam::PLEASE_REPORT),
            _ => "solve the other problems of the cluster".into(),
        }
    }
}
