//! The record headers and the response of a Produce request with the field [`super::tagged::DEDUPLICATE`].

use bytes::{BufMut, Bytes};
use common::types::{Offset, Uuid};

/// The header by which a FIFO queue recognises a duplicate.
pub const DEDUPLICATION_ID: &str = "drave.sqs.deduplication.id";
/// The header with the id of a message, as a UUID in text form.
pub const MESSAGE_ID: &str = "drave.sqs.id";

const ENCODED_LEN: usize = size_of::<Offset>() + size_of::<Uuid>();

/// The record that the log has for a sent one: that record itself, or the original of a duplicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredMessage {
    pub offset: Offset,
    pub id: Uuid,
}

impl StoredMessage {
    pub fn encode_all(messages: &[StoredMessage]) -> Bytes {
        let mut field = Vec::with_capacity(messages.len() * ENCODED_LEN);
        for message in messages {
            field.put_i64(message.offset);
            field.put_u128(message.id.as_u128());
        }
        field.into()
    }

    pub fn decode_all(field: &[u8]) -> impl Iterator<Item = StoredMessage> {
        field.as_chunks::<ENCODED_LEN>().0.iter().filter_map(|encoded| {
            let (offset, id) = (encoded.first_chunk()?, encoded.last_chunk()?);
            Some(StoredMessage { offset: Offset::from_be_bytes(*offset), id: Uuid::from_bytes(*id) })
        })
    }
}
