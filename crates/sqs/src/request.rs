//! The actions and their parameters. As on AWS, unknown parameters are ignored.

use crate::error::{SqsCode, SqsResult};
use crate::message::MessageAttribute;
use serde::de::{IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeInclusive;

/// No valid list or map has more items. Those behind the next one are skipped, and take no memory.
const MAX_ITEMS: usize = 64;

macro_rules! actions {
    ($($name:ident),*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum SqsAction { $($name),* }

        pub(crate) const ACTIONS: &[(SqsAction, &str)] = &[$((SqsAction::$name, stringify!($name))),*];
    };
}

actions!(
    CancelMessageMoveTask,
    ChangeMessageVisibility,
    ChangeMessageVisibilityBatch,
    CreateQueue,
    DeleteMessage,
    DeleteMessageBatch,
    DeleteQueue,
    GetQueueAttributes,
    GetQueueUrl,
    ListDeadLetterSourceQueues,
    ListMessageMoveTasks,
    ListQueueTags,
    ListQueues,
    PurgeQueue,
    ReceiveMessage,
    SendMessage,
    SendMessageBatch,
    SetQueueAttributes,
    StartMessageMoveTask,
    TagQueue,
    UntagQueue
);

impl SqsAction {
    /// Reads the header `X-Amz-Target`.
    pub fn of(target: &str) -> SqsResult<SqsAction> {
        let Some(name) = target.strip_prefix("AmazonSQS.") else {
            let why =
                "this port serves only SQS: expected a header such as X-Amz-Target: AmazonSQS.SendMessage";
            return Err(SqsCode::InvalidAction.because(why));
        };
        let found = ACTIONS.iter().find(|(_, known)| *known == name).map(|(action, _)| *action);
        found.ok_or_else(|| {
            SqsCode::UnsupportedOperation.because(format!("Drave does not support the action {name}"))
        })
    }

    pub fn name(self) -> &'static str {
        ACTIONS[self as usize].1
    }

    /// Whether the action is administrative. The others send, receive or describe.
    pub fn is_change(self) -> bool {
        use SqsAction::*;
        matches!(
            self,
            CancelMessageMoveTask
                | CreateQueue
                | DeleteQueue
                | PurgeQueue
                | SetQueueAttributes
                | StartMessageMoveTask
                | TagQueue
                | UntagQueue
        )
    }

    pub(crate) fn has_messages(self) -> bool {
        matches!(self, SqsAction::SendMessage | SqsAction::SendMessageBatch)
    }
}

/// The parameters of all actions. `E` is the type of the entries of a batch.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct SqsParameters<E> {
    pub queue_url: Option<String>,
    pub queue_name: Option<String>,
    pub queue_name_prefix: Option<String>,
    pub max_results: Option<i64>,
    pub next_token: Option<String>,
    pub attributes: Option<ShortMap<String>>,
    /// CreateQueue spells it in lower case.
    #[serde(alias = "tags")]
    pub tags: Option<ShortMap<String>>,
    pub tag_keys: Option<ShortList<String>>,
    pub source_arn: Option<String>,
    pub destination_arn: Option<String>,
    pub max_number_of_messages_per_second: Option<i64>,
    pub task_handle: Option<String>,
    pub attribute_names: Option<ShortList<String>>,
    pub message_system_attribute_names: Option<ShortList<String>>,
    pub message_attribute_names: Option<ShortList<String>>,
    pub max_number_of_messages: Option<i64>,
    pub visibility_timeout: Option<i64>,
    pub wait_time_seconds: Option<i64>,
    pub receive_request_attempt_id: Option<String>,
    pub receipt_handle: Option<String>,
    pub message_body: Option<String>,
    pub delay_seconds: Option<i64>,
    pub message_attributes: Option<ShortMap<MessageAttribute>>,
    pub message_system_attributes: Option<ShortMap<MessageAttribute>>,
    pub message_group_id: Option<String>,
    pub message_deduplication_id: Option<String>,
    pub id: Option<String>,
    pub entries: Option<ShortList<E>>,
}

pub(crate) type SqsEntry = SqsParameters<IgnoredAny>;
pub(crate) type SqsRequest = SqsParameters<SqsEntry>;

pub fn parse(body: &[u8]) -> SqsResult<Box<SqsRequest>> {
    serde_json::from_slice(if body.is_empty() { b"{}" } else { body }).map_err(|error| {
        SqsCode::SerializationException.because(format!("the body is not a valid SQS request: {error}"))
    })
}

pub fn required<'a>(name: &str, value: &'a Option<String>) -> SqsResult<&'a str> {
    let value = value.as_deref().filter(|value| !value.is_empty());
    value.ok_or_else(|| SqsCode::MissingParameter.because(format!("{name} is required, and cannot be empty")))
}

pub fn within(name: &str, value: Option<i64>, range: RangeInclusive<u32>) -> SqsResult<Option<u32>> {
    let Some(value) = value else { return Ok(None) };
    let (least, most) = (range.start(), range.end());
    let invalid = || {
        SqsCode::InvalidParameterValue
            .because(format!("{name} must be from {least} to {most}, but is {value}"))
    };
    u32::try_from(value).ok().filter(|value| range.contains(value)).map(Some).ok_or_else(invalid)
}

/// The rule for the names of new queues, and for the ids of batch entries.
pub(crate) fn is_plain_name(name: &str) -> bool {
    (1..=80).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

pub fn names<'a>(parameter: &str, list: &'a Option<ShortList<String>>) -> SqsResult<&'a [String]> {
    at_most(parameter, list.as_ref().map_or(&[], |list| &list.0), MAX_ITEMS)
}

pub fn pairs<'a, T>(
    parameter: &str,
    map: &'a Option<ShortMap<T>>,
    most: usize,
) -> SqsResult<&'a [(String, T)]> {
    at_most(parameter, map.as_ref().map_or(&[], |map| &map.0), most)
}

fn at_most<'a, T>(parameter: &str, items: &'a [T], most: usize) -> SqsResult<&'a [T]> {
    let too_many = || {
        SqsCode::InvalidParameterValue.because(format!("{parameter} has too many items: the limit is {most}"))
    };
    (items.len() <= most).then_some(items).ok_or_else(too_many)
}

#[derive(Debug)]
pub(crate) struct ShortList<T>(pub Vec<T>);

#[derive(Debug)]
pub(crate) struct ShortMap<T>(pub Vec<(String, T)>);

struct ListVisitor<T>(PhantomData<T>);
struct MapVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for ShortList<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        input.deserialize_seq(ListVisitor(PhantomData))
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for ShortMap<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        input.deserialize_any(MapVisitor(PhantomData))
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for ListVisitor<T> {
    type Value = ShortList<T>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<ShortList<T>, A::Error> {
        let mut items = vec![];
        while let Some(item) = list.next_element()? {
            items.extend((items.len() <= MAX_ITEMS).then_some::<T>(item));
        }
        Ok(ShortList(items))
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for MapVisitor<T> {
    type Value = ShortMap<T>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<ShortMap<T>, A::Error> {
        let mut items = vec![];
        while let Some(item) = map.next_entry::<String, T>()? {
            items.extend((items.len() <= MAX_ITEMS).then_some(item));
        }
        Ok(ShortMap(items))
    }

    /// PHP encodes an empty map as `[]`.
    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<ShortMap<T>, A::Error> {
        match list.next_element::<IgnoredAny>()? {
            None => Ok(ShortMap(vec![])),
            Some(_) => Err(serde::de::Error::invalid_type(serde::de::Unexpected::Seq, &self)),
        }
    }
}
