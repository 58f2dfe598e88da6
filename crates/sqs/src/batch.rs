//! The entries of a batch, and the response with their outcomes.

use crate::call::{SqsReply, reply};
use crate::error::{SqsCode, SqsResult};
use crate::request::{SqsEntry, SqsRequest, is_plain_name};
use serde::Serialize;
use serde_json::{Value, json};
use transport::wire::leases::MAX_RECORDS;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Outcomes<'a, T> {
    successful: Vec<Success<'a, T>>,
    failed: Vec<Value>,
}

#[derive(Serialize)]
struct Success<'a, T> {
    #[serde(rename = "Id")]
    id: &'a Option<String>,
    #[serde(flatten)]
    fields: T,
}

pub fn entries(request: &SqsRequest) -> SqsResult<&[SqsEntry]> {
    let entries = request.entries.as_ref().map_or(&[][..], |entries| &entries.0);
    if entries.is_empty() {
        return Err(SqsCode::EmptyBatchRequest.because("a batch needs at least one entry"));
    }
    if entries.len() > MAX_RECORDS {
        return Err(SqsCode::TooManyEntriesInBatchRequest
            .because(format!("a batch can have at most {MAX_RECORDS} entries")));
    }
    for (nth, entry) in entries.iter().enumerate() {
        let Some(id) = entry.id.as_deref().filter(|id| is_plain_name(id)) else {
            return Err(SqsCode::InvalidBatchEntryId
                .because("each entry needs an Id of 1 to 80 letters, digits, hyphens and underscores"));
        };
        if entries[..nth].iter().any(|earlier| earlier.id == entry.id) {
            return Err(
                SqsCode::BatchEntryIdsNotDistinct.because(format!("several entries have the Id {id}"))
            );
        }
    }
    Ok(entries)
}

/// If the queue has refused every valid entry, the request fails as a whole: an SDK repeats no single entry.
pub fn respond<T: Serialize>(entries: &[SqsEntry], outcomes: Vec<SqsResult<T>>) -> SqsReply {
    const OF_QUEUE: [SqsCode; 4] = [
        SqsCode::ServiceUnavailable,
        SqsCode::AccessDenied,
        SqsCode::QueueDoesNotExist,
        SqsCode::UnsupportedOperation,
    ];
    let mut errors = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
    if let Some(error) = errors.find(|error| OF_QUEUE.contains(&error.code))
        && outcomes.iter().all(Result::is_err)
    {
        return Err(error.clone());
    }
    let mut all = Outcomes { successful: vec![], failed: vec![] };
    for (SqsEntry { id, .. }, outcome) in entries.iter().zip(outcomes) {
        match outcome {
            Ok(fields) => all.successful.push(Success { id, fields }),
            Err(error) => all.failed.push(json!({
                "Id": id,
                "SenderFault": error.code.is_sender_fault(),
                "Code": error.code.query_code(),
                "Message": error.message,
            })),
        }
    }
    reply(&all)
}
