//! Errors in the form that the AWS SDKs expect.

use client::{ClientError, QueuePlanError};
use common::types::ErrorCode;

/// A message can quote a part of its request.
const MAX_MESSAGE_BYTES: usize = 600;

pub(crate) type SqsResult<T> = Result<T, SqsError>;

/// The names are those of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SqsCode {
    AccessDenied,
    BatchEntryIdsNotDistinct,
    BatchRequestTooLong,
    EmptyBatchRequest,
    IncompleteSignature,
    InvalidAction,
    InvalidAttributeName,
    InvalidAttributeValue,
    InvalidBatchEntryId,
    InvalidMessageContents,
    InvalidParameterValue,
    MessageNotInflight,
    MissingAuthenticationToken,
    MissingParameter,
    QueueDoesNotExist,
    QueueNameExists,
    ReceiptHandleIsInvalid,
    RequestExpired,
    RequestThrottled,
    ResourceNotFoundException,
    SerializationException,
    ServiceUnavailable,
    SignatureDoesNotMatch,
    TooManyEntriesInBatchRequest,
    UnsupportedOperation,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SqsError {
    pub code: SqsCode,
    pub message: String,
}

impl SqsCode {
    pub fn because(self, message: impl Into<String>) -> SqsError {
        let mut message = message.into();
        message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
        SqsError { code: self, message }
    }

    pub fn status(self) -> u16 {
        match self {
            Self::AccessDenied | Self::MissingAuthenticationToken | Self::SignatureDoesNotMatch => 403,
            Self::ReceiptHandleIsInvalid | Self::ResourceNotFoundException => 404,
            Self::ServiceUnavailable => 503,
            _ => 400,
        }
    }

    /// The code of the XML protocol, which most SDKs still show to the application.
    pub(crate) fn query_code(self) -> String {
        match self {
            Self::QueueDoesNotExist => "AWS.SimpleQueueService.NonExistentQueue".into(),
            Self::QueueNameExists => "QueueAlreadyExists".into(),
            Self::BatchEntryIdsNotDistinct
            | Self::BatchRequestTooLong
            | Self::EmptyBatchRequest
            | Self::InvalidBatchEntryId
            | Self::MessageNotInflight
            | Self::TooManyEntriesInBatchRequest
            | Self::UnsupportedOperation => format!("AWS.SimpleQueueService.{self:?}"),
            _ => format!("{self:?}"),
        }
    }

    pub(crate) fn is_sender_fault(self) -> bool {
        self != Self::ServiceUnavailable
    }
}

impl From<ClientError> for SqsError {
    fn from(error: ClientError) -> SqsError {
        use ErrorCode::*;
        let code = match error.code() {
            Some(TopicAuthorizationFailed | GroupAuthorizationFailed | ClusterAuthorizationFailed) => {
                SqsCode::AccessDenied
            }
            Some(ThrottlingQuotaExceeded) => SqsCode::RequestThrottled,
            Some(InvalidConfig) => SqsCode::InvalidAttributeValue,
            Some(InvalidRecord) => SqsCode::InvalidMessageContents,
            Some(MessageTooLarge | RecordListTooLarge | InvalidTopicException | InvalidTimestamp) => {
                SqsCode::InvalidParameterValue
            }
            Some(PolicyViolation | TopicDeletionDisabled | UnsupportedVersion) => {
                SqsCode::UnsupportedOperation
            }
            _ => SqsCode::ServiceUnavailable,
        };
        code.because(error.to_string())
    }
}

impl From<QueuePlanError> for SqsError {
    fn from(error: QueuePlanError) -> SqsError {
        match error {
            QueuePlanError::Client(error) => error.into(),
            refusal => SqsCode::InvalidParameterValue.because(refusal.to_string()),
        }
    }
}
