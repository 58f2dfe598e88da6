//! Messages as records: the body is the value, `MessageGroupId` the key, and each attribute a header.

use crate::error::{SqsCode, SqsResult};
use crate::fifo::{FifoRules, deduplication_id, sequence_number};
use crate::queue::arn_of;
use crate::request::{ShortMap, SqsParameters, SqsRequest, names, pairs, required, within};
use base64::prelude::{BASE64_STANDARD, Engine};
use client::letter_headers;
use common::types::{TopicPartition, Uuid, Wall};
use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;
use storage::batch::{BatchBuilder, Header, Record};
use transport::wire::deduplication::{DEDUPLICATION_ID, MESSAGE_ID, StoredMessage};
use transport::wire::leases::RECIPIENT;

/// Of a message with its attributes, and of all messages in a batch.
pub const MAX_BYTES: usize = 1 << 20;
pub(crate) const MAX_DELAY_SECONDS: u32 = 900;
const MAX_ATTRIBUTES: usize = 10;

/// Headers with this prefix are no attributes.
pub(crate) const OWN_HEADERS: &str = "drave.sqs.";
pub const ID: &str = MESSAGE_ID;
/// A JSON object with the types of the attributes that are not `String`.
pub const TYPES: &str = "drave.sqs.types";
pub const TRACE: &str = "drave.sqs.trace";
/// The time of sending, because a schedule topic gives a record a new timestamp.
pub const SENT: &str = "drave.sqs.sent";
/// The attribute of a message whose record has no text as its value.
pub(crate) const ENCODING: &str = "drave.sqs.encoding";
/// The queue in which a received message has failed. It is not stored.
pub const SOURCE: &str = "drave.sqs.source";
const TRACE_ATTRIBUTE: &str = "AWSTraceHeader";

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct MessageAttribute {
    #[serde(default)]
    data_type: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    string_value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    binary_value: Option<String>,
}

/// The type and the value of attributes, by name.
type TypedValues<'a> = BTreeMap<&'a str, (&'a str, Cow<'a, [u8]>)>;

/// A valid message.
pub(crate) struct OutgoingMessage<'a> {
    id: String,
    body: &'a str,
    pub key: Option<&'a str>,
    deduplication_id: Option<Cow<'a, str>>,
    pub delay: Duration,
    /// The value of [`RECIPIENT`].
    pub recipient: Option<&'a str>,
    attributes: TypedValues<'a>,
    system_attributes: TypedValues<'a>,
}

#[derive(Serialize)]
pub(crate) struct SentMessage {
    #[serde(rename = "MessageId")]
    id: String,
    #[serde(rename = "MD5OfMessageBody")]
    body: String,
    #[serde(rename = "MD5OfMessageAttributes", skip_serializing_if = "Option::is_none")]
    attributes: Option<String>,
    #[serde(rename = "MD5OfMessageSystemAttributes", skip_serializing_if = "Option::is_none")]
    system_attributes: Option<String>,
    #[serde(rename = "SequenceNumber", skip_serializing_if = "Option::is_none")]
    sequence_number: Option<String>,
}

impl SentMessage {
    /// In a FIFO queue, a duplicate has the identity of its original. The checksums remain those of the request.
    pub(crate) fn stored_as(self, stored: StoredMessage) -> SentMessage {
        SentMessage {
            id: stored.id.to_string(),
            sequence_number: Some(sequence_number(stored.offset)),
            ..self
        }
    }
}

impl<'a> OutgoingMessage<'a> {
    /// The rules of a FIFO queue must have been checked.
    pub fn of<E>(
        request: &'a SqsParameters<E>,
        id: Uuid,
        default_delay: Duration,
        fifo: Option<FifoRules>,
    ) -> SqsResult<Self> {
        let invalid = |why: &str| Err(SqsCode::InvalidParameterValue.because(why));
        let body = required("MessageBody", &request.message_body)?;
        if !is_text(body) {
            return Err(SqsCode::InvalidMessageContents
                .because("MessageBody contains control characters: encode it, for example as Base64"));
        }
        if request.message_deduplication_id.is_some() && fifo.is_none() {
            return invalid("MessageDeduplicationId needs a FIFO queue");
        }
        let key = request.message_group_id.as_deref();
        if key.is_some_and(|key| !(1..=128).contains(&key.len())) {
            return invalid("MessageGroupId must have 1 to 128 characters");
        }
        let system_attributes = typed_values("MessageSystemAttributes", &request.message_system_attributes)?;
        if let Some((name, _)) =
            system_attributes.iter().find(|(name, (kind, _))| (**name, *kind) != (TRACE_ATTRIBUTE, "String"))
        {
            return invalid(&format!(
                "cannot set the system attribute {name}: only {TRACE_ATTRIBUTE} can be set, as a String"
            ));
        }
        let delay = within("DelaySeconds", request.delay_seconds, 0..=MAX_DELAY_SECONDS)?;
        Ok(OutgoingMessage {
            id: id.to_string(),
            body,
            key,
            deduplication_id: fifo
                .map(|_| deduplication_id(request.message_deduplication_id.as_deref(), body)),
            delay: delay.map_or(default_delay, |seconds| Duration::from_secs(seconds.into())),
            recipient: None,
            attributes: typed_values("MessageAttributes", &request.message_attributes)?,
            system_attributes,
        })
    }

    /// Refuses a message above the queue's `MaximumMessageSize`.
    pub fn within(self, limit: usize) -> SqsResult<Self> {
        // A larger message fails the whole request.
        if !(limit + 1..=MAX_BYTES).contains(&self.size()) {
            return Ok(self);
        }
        Err(SqsCode::InvalidParameterValue.because(format!(
            "the queue's MaximumMessageSize is {limit} bytes, but this message has {} with its attributes",
            self.size()
        )))
    }

    /// The size that counts towards [`MAX_BYTES`].
    pub fn size(&self) -> usize {
        let attributes =
            self.attributes.iter().map(|(name, (kind, value))| name.len() + kind.len() + value.len());
        self.body.len() + attributes.sum::<usize>()
    }

    pub fn add_to(&self, batch: &mut BatchBuilder, now: Wall) {
        let types = self.attributes.iter().map(|(name, (kind, _))| (*name, *kind));
        let types = BTreeMap::from_iter(types.filter(|(_, kind)| *kind != "String"));
        let types = (!types.is_empty()).then(|| serde_json::to_string(&types).unwrap_or_default());
        let times =
            (!self.delay.is_zero()).then(|| (now.unix_ms().to_string(), self.delay.as_millis().to_string()));
        let mut headers: Vec<Header<'_>> =
            self.attributes.iter().map(|(name, (_, value))| (name.as_bytes(), Some(&**value))).collect();
        let own = [
            (ID.as_bytes(), Some(self.id.as_bytes())),
            (DEDUPLICATION_ID.as_bytes(), self.deduplication_id.as_deref().map(str::as_bytes)),
            (RECIPIENT.as_bytes(), self.recipient.map(str::as_bytes)),
            (TYPES.as_bytes(), types.as_ref().map(String::as_bytes)),
            (TRACE.as_bytes(), self.system_attributes.get(TRACE_ATTRIBUTE).map(|(_, value)| &**value)),
            (SENT.as_bytes(), times.as_ref().map(|(sent, _)| sent.as_bytes())),
            (common::timing::DELAY, times.as_ref().map(|(_, delay)| delay.as_bytes())),
        ];
        headers.extend(own.into_iter().filter(|(_, value)| value.is_some()));
        batch.push(now.unix_ms(), self.key.map(str::as_bytes), Some(self.body.as_bytes()), &headers);
    }

    pub fn sent(self) -> SentMessage {
        SentMessage {
            id: self.id,
            body: hex_digest(Md5::new_with_prefix(self.body)),
            attributes: digest_of(&self.attributes),
            system_attributes: digest_of(&self.system_attributes),
            sequence_number: None,
        }
    }
}

fn typed_values<'a>(
    parameter: &str,
    map: &'a Option<ShortMap<MessageAttribute>>,
) -> SqsResult<TypedValues<'a>> {
    let typed = |(name, attribute): &'a (String, MessageAttribute)| match value_of(name, attribute) {
        Ok(value) => Ok((&**name, (&*attribute.data_type, value))),
        Err(why) => {
            Err(SqsCode::InvalidParameterValue.because(format!("message attribute {name:.256} {why}")))
        }
    };
    pairs(parameter, map, MAX_ATTRIBUTES)?.iter().map(typed).collect()
}

fn value_of<'a>(name: &str, attribute: &'a MessageAttribute) -> Result<Cow<'a, [u8]>, &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if !(1..=256).contains(&name.len()) || !name.bytes().all(is_allowed) {
        return Err("needs a name of 1 to 256 letters, digits, hyphens, underscores and periods");
    }
    // A worker that sends a received message again includes its encoding.
    if name.starts_with(OWN_HEADERS) && name != ENCODING {
        return Err("has a reserved name");
    }
    let text = attribute.string_value.as_deref().filter(|text| !text.is_empty() && is_text(text));
    let text = match base_type(&attribute.data_type) {
        "String" => text.ok_or("needs a StringValue without control characters"),
        "Number" => text
            .filter(|text| text.parse().is_ok_and(f64::is_finite))
            .ok_or("needs a number as its StringValue"),
        "Binary" => {
            let bytes = attribute.binary_value.as_ref().and_then(|text| BASE64_STANDARD.decode(text).ok());
            return bytes.filter(|bytes| !bytes.is_empty()).map(Cow::Owned).ok_or("needs a BinaryValue");
        }
        _ => Err("needs the DataType String, Number or Binary"),
    };
    text.map(|text| text.as_bytes().into())
}

/// `Number` for `Number.float`.
fn base_type(data_type: &str) -> &str {
    data_type.split('.').next().unwrap_or_default()
}

/// Whether SQS allows all characters, which are those of XML.
fn is_text(text: &str) -> bool {
    // Without an early exit, the loop is vectorized.
    let has_control = text.bytes().fold(false, |found, byte| {
        found | (byte < b' ') & (byte != b'\t') & (byte != b'\n') & (byte != b'\r')
    });
    !has_control && (text.is_ascii() || !text.contains(['\u{fffe}', '\u{ffff}']))
}

fn as_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| is_text(text))
}

/// The checksum that several SDKs verify. `None` without attributes.
fn digest_of(attributes: &TypedValues<'_>) -> Option<String> {
    let with =
        |md5: Md5, bytes: &[u8]| md5.chain_update((bytes.len() as u32).to_be_bytes()).chain_update(bytes);
    let md5 = attributes.iter().fold(Md5::new(), |md5, (name, (kind, value))| {
        let transport = if base_type(kind) == "Binary" { 2 } else { 1 };
        with(with(with(md5, name.as_bytes()), kind.as_bytes()).chain_update([transport]), value)
    });
    (!attributes.is_empty()).then(|| hex_digest(md5))
}

fn hex_digest(md5: Md5) -> String {
    Uuid::from_bytes(md5.finalize().into()).simple().to_string()
}

/// The attributes that a ReceiveMessage asks for.
pub(crate) struct WantedAttributes<'a> {
    system: [&'a [String]; 2],
    own: &'a [String],
    pub is_fifo: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ReceivedMessage<'a> {
    message_id: Cow<'a, str>,
    receipt_handle: String,
    #[serde(rename = "MD5OfBody")]
    body_digest: String,
    body: Cow<'a, str>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<&'static str, String>,
    #[serde(rename = "MD5OfMessageAttributes", skip_serializing_if = "Option::is_none")]
    attributes_digest: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    message_attributes: BTreeMap<String, MessageAttribute>,
}

impl WantedAttributes<'_> {
    pub fn of(request: &SqsRequest) -> SqsResult<WantedAttributes<'_>> {
        let system = [
            names("AttributeNames", &request.attribute_names)?,
            names("MessageSystemAttributeNames", &request.message_system_attribute_names)?,
        ];
        Ok(WantedAttributes {
            system,
            own: names("MessageAttributeNames", &request.message_attribute_names)?,
            is_fifo: false,
        })
    }

    /// The message for the nth delivery of a record.
    pub fn message<'a>(
        &self,
        at: TopicPartition,
        record: &Record<'a>,
        nth: i16,
        receipt_handle: String,
        first_delivery: Option<Wall>,
    ) -> ReceivedMessage<'a> {
        let types =
            own_header(record, TYPES).and_then(|types| serde_json::from_str(types).ok()).unwrap_or_default();
        let mut attributes = self.own_attributes(record, &types);
        let body = record.value.and_then(as_text).map(Cow::from).unwrap_or_else(|| {
            let encoding = if record.value.is_some() { "base64" } else { "null" };
            attributes.insert(ENCODING, ("String", encoding.as_bytes().into()));
            BASE64_STANDARD.encode(record.value.unwrap_or_default()).into()
        });
        let encoded = attributes.iter().map(|(name, (kind, value))| {
            let is_binary = base_type(kind) == "Binary";
            let string_value = (!is_binary).then(|| String::from_utf8_lossy(value).into_owned());
            let binary_value = is_binary.then(|| BASE64_STANDARD.encode(value));
            (
                (*name).to_owned(),
                MessageAttribute { data_type: (*kind).to_owned(), string_value, binary_value },
            )
        });
        let by_position = || id_by_position(at, record.offset, record.timestamp).into();
        ReceivedMessage {
            message_id: own_header(record, ID).map_or_else(by_position, Cow::from),
            receipt_handle,
            body_digest: hex_digest(Md5::new_with_prefix(&*body)),
            body,
            attributes: self.system_attributes(record, nth, first_delivery),
            attributes_digest: digest_of(&attributes),
            message_attributes: encoded.collect(),
        }
    }

    fn system_attributes(
        &self,
        record: &Record<'_>,
        nth: i16,
        first_delivery: Option<Wall>,
    ) -> BTreeMap<&'static str, String> {
        let all: [(_, &dyn Fn() -> Option<String>); _] = [
            ("ApproximateReceiveCount", &|| Some(nth.to_string())),
            ("ApproximateFirstReceiveTimestamp", &|| first_delivery.map(|time| time.unix_ms().to_string())),
            ("SentTimestamp", &|| {
                Some(own_header(record, SENT).map_or_else(|| record.timestamp.to_string(), str::to_owned))
            }),
            ("MessageGroupId", &|| record.key.and_then(as_text).map(str::to_owned)),
            ("MessageDeduplicationId", &|| {
                // As on AWS, a dead letter has its message id instead.
                let sent =
                    own_header(record, DEDUPLICATION_ID).filter(|_| own_header(record, SOURCE).is_none());
                sent.or(own_header(record, ID)).filter(|_| self.is_fifo).map(str::to_owned)
            }),
            ("SequenceNumber", &|| self.is_fifo.then(|| sequence_number(record.offset))),
            ("DeadLetterQueueSourceArn", &|| own_header(record, SOURCE).map(arn_of)),
            (TRACE_ATTRIBUTE, &|| own_header(record, TRACE).map(str::to_owned)),
        ];
        let is_wanted =
            |name: &str| self.system.into_iter().flatten().any(|wanted| wanted == name || wanted == "All");
        all.into_iter()
            .filter(|(name, _)| is_wanted(name))
            .filter_map(|(name, value)| Some((name, value()?)))
            .collect()
    }

    /// An attribute cannot be empty. Of several headers with one name, the last one counts.
    fn own_attributes<'a>(
        &self,
        record: &Record<'a>,
        types: &'a BTreeMap<String, String>,
    ) -> TypedValues<'a> {
        let is_dead_letter = own_header(record, SOURCE).is_some();
        let matches = |name: &str, wanted: &str| {
            let prefix = wanted.strip_suffix(".*").or(wanted.strip_suffix('*'));
            // The reasons for a dead letter are no attributes of its message, so a worker has to name them.
            let is_hidden =
                is_dead_letter && name.starts_with(letter_headers::OWN) && !wanted.starts_with("__dlq");
            !is_hidden && (wanted == name || wanted == "All" || prefix.is_some_and(|it| name.starts_with(it)))
        };
        let is_wanted = |name: &&str| {
            *name == ENCODING
                || !name.starts_with(OWN_HEADERS) && self.own.iter().any(|wanted| matches(name, wanted))
        };
        let attribute = |(name, value): Header<'a>| {
            let (name, value) = (as_text(name).filter(is_wanted)?, value.filter(|value| !value.is_empty())?);
            let stored = types.get(name).map_or("String", String::as_str);
            let fits = base_type(stored) == "Binary" || as_text(value).is_some();
            Some((name, (if fits { stored } else { "Binary" }, value.into())))
        };
        record.headers.filter_map(attribute).collect()
    }
}

/// The id of a message that a Kafka producer has written.
pub(crate) fn id_by_position(at: TopicPartition, offset: i64, timestamp: i64) -> String {
    let position = format!("{} {} {offset} {timestamp}", at.topic, at.partition);
    Uuid::from_bytes(Md5::digest(position).into()).to_string()
}

pub fn own_header<'a>(record: &Record<'a>, name: &str) -> Option<&'a str> {
    as_text(record.headers.filter(|(found, _)| *found == name.as_bytes()).last()?.1?)
}
