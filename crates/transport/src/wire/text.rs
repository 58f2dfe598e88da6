//! Strings that are not valid UTF-8. Clients in C or PHP send them.
//!
//! Kafka reads each malformed sequence as U+FFFD, but the decoders of `kafka_protocol` refuse the request. Such a
//! request is decoded a second time, while [`Repairs`] makes every field of variable length valid. Fields of type
//! `bytes` then get their original content back: the decoder does not distinguish them from strings, only the decoded
//! request does.

use std::any::Any;
use std::collections::HashMap;

use bytes::Bytes;

use crate::messages::*;

/// The longest string of the protocol, in bytes.
const MAX_STRING_LEN: usize = i16::MAX as usize;

/// Requests with fields of type `bytes`.
const WITH_BYTES: [ApiKey; 9] = [
    ApiKey::Produce,
    ApiKey::JoinGroup,
    ApiKey::SyncGroup,
    ApiKey::SaslAuthenticate,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
    ApiKey::AlterUserScramCredentials,
    ApiKey::Envelope,
    ApiKey::PushTelemetry,
];

/// The fields that were changed during decoding.
#[derive(Default)]
pub(crate) struct Repairs {
    /// The original bytes, by the address of their replacement.
    originals: HashMap<usize, Bytes>,
}

impl Repairs {
    /// Makes `field` valid UTF-8. A string that is too long before or after stays malformed, so that decoding fails.
    pub fn repair(&mut self, field: Bytes) -> Bytes {
        if field.len() > MAX_STRING_LEN || std::str::from_utf8(&field).is_ok() {
            return field;
        }
        let valid = replace_malformed(&field);
        if valid.len() > MAX_STRING_LEN {
            return field;
        }
        let valid = Bytes::from(valid);
        self.originals.insert(valid.as_ptr() as usize, field);
        valid
    }

    /// Restores the original content of fields of type `bytes`.
    pub fn restore(mut self, request: &mut dyn Any) {
        each_bytes_field(request, |field| {
            if let Some(original) = self.originals.remove(&(field.as_ptr() as usize)) {
                *field = original;
            }
        });
    }
}

/// Whether requests of this API have fields of type `bytes`.
pub(crate) const fn has_bytes(api_key: i16) -> bool {
    let mut at = 0;
    while at < WITH_BYTES.len() {
        if WITH_BYTES[at] as i16 == api_key {
            return true;
        }
        at += 1;
    }
    false
}

/// Decodes text as Java does, with U+FFFD for each malformed sequence. For Java, a surrogate encoded in three bytes is
/// one malformed sequence; for Rust it is three.
pub(crate) fn replace_malformed(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    let mut rest_of_surrogate = 0;
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        if !chunk.valid().is_empty() {
            rest_of_surrogate = 0;
        }
        match chunk.invalid() {
            [] => {}
            [0x80..=0xbf] if rest_of_surrogate > 0 => rest_of_surrogate -= 1,
            malformed => {
                text.push(char::REPLACEMENT_CHARACTER);
                rest_of_surrogate = if malformed == [0xed] { 2 } else { 0 };
            }
        }
    }
    text
}

/// Calls `act` for each field of type `bytes`.
pub(super) fn each_bytes_field(request: &mut dyn Any, act: impl FnMut(&mut Bytes)) {
    if let Some(request) = request.downcast_mut::<ProduceRequest>() {
        let partitions = request.topic_data.iter_mut().flat_map(|topic| &mut topic.partition_data);
        partitions.filter_map(|partition| partition.records.as_mut()).for_each(act);
    } else if let Some(request) = request.downcast_mut::<JoinGroupRequest>() {
        request.protocols.iter_mut().map(|protocol| &mut protocol.metadata).for_each(act);
    } else if let Some(request) = request.downcast_mut::<SyncGroupRequest>() {
        request.assignments.iter_mut().map(|assigned| &mut assigned.assignment).for_each(act);
    } else if let Some(request) = request.downcast_mut::<SaslAuthenticateRequest>() {
        [&mut request.auth_bytes].into_iter().for_each(act);
    } else if let Some(request) = request.downcast_mut::<RenewDelegationTokenRequest>() {
        [&mut request.hmac].into_iter().for_each(act);
    } else if let Some(request) = request.downcast_mut::<ExpireDelegationTokenRequest>() {
        [&mut request.hmac].into_iter().for_each(act);
    } else if let Some(request) = request.downcast_mut::<AlterUserScramCredentialsRequest>() {
        let secrets =
            request.upsertions.iter_mut().flat_map(|user| [&mut user.salt, &mut user.salted_password]);
        secrets.for_each(act);
    } else if let Some(request) = request.downcast_mut::<EnvelopeRequest>() {
        let sender = [&mut request.request_data, &mut request.client_host_address];
        sender.into_iter().chain(&mut request.request_principal).for_each(act);
    } else if let Some(request) = request.downcast_mut::<PushTelemetryRequest>() {
        [&mut request.metrics].into_iter().for_each(act);
    }
}
