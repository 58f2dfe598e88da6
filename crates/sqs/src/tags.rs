//! TagQueue, UntagQueue and ListQueueTags.
//!
//! The tags are a list of `key=value` in one group setting. The controller appends and subtracts its items, so that
//! concurrent requests for different tags do not undo each other. The last item of a key counts.

use crate::call::{SqsCall, SqsReply, reply};
use crate::error::{SqsCode, SqsResult};
use crate::queue::SqsQueue;
use crate::request::{SqsRequest, names, pairs};
use client::ConfigOwner;
use config::{GroupSetting, ListChange};
use metadata::change::Operation;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use serde_json::json;
use std::collections::BTreeMap;

pub const TAGS: &str = GroupSetting::SQS_TAGS.name;
/// AWS's limits. The lengths are in characters.
const MAX_TAGS: usize = 50;
const MAX_KEY: usize = 128;
const MAX_VALUE: usize = 256;
/// The characters that would split or trim an item.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b',').add(b'=');

pub(crate) type QueueTags = BTreeMap<String, String>;

pub fn of_request(request: &SqsRequest) -> SqsResult<QueueTags> {
    let tags = pairs("Tags", &request.tags, MAX_TAGS)?;
    let is_valid = |(key, value): &(String, String)| {
        (1..=MAX_KEY).contains(&key.chars().count()) && value.chars().count() <= MAX_VALUE
    };
    if !tags.iter().all(is_valid) {
        return Err(SqsCode::InvalidParameterValue.because(format!(
            "a tag needs a key of 1 to {MAX_KEY} characters, and a value of at most {MAX_VALUE}"
        )));
    }
    Ok(tags.iter().cloned().collect())
}

pub fn items(tags: &QueueTags) -> Vec<String> {
    let item = |(key, value): (&String, &String)| {
        format!("{}={}", utf8_percent_encode(key, ENCODED), utf8_percent_encode(value, ENCODED))
    };
    tags.iter().map(item).collect()
}

/// The tags in a value of [`TAGS`].
pub fn parse(setting: &str) -> QueueTags {
    let mut tags = QueueTags::new();
    tags.extend(items_in(setting).map(decode));
    tags
}

fn items_in(setting: &str) -> impl Iterator<Item = &str> {
    setting.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn decode(item: &str) -> (String, String) {
    let (key, value) = item.split_once('=').unwrap_or((item, ""));
    [key, value].map(|text| percent_decode_str(text).decode_utf8_lossy().into_owned()).into()
}

pub async fn list(call: &SqsCall<'_>, queue: SqsQueue) -> SqsReply {
    call.require_on_group(Operation::DescribeConfigs, &queue.group)?;
    // The tags can be read without a controller.
    let _ = call.catch_up().await;
    let tags = parse(queue.renewed_with_group(&call.image())?.text(TAGS));
    reply(&if tags.is_empty() { json!({}) } else { json!({ "Tags": tags }) })
}

pub async fn add(call: &SqsCall<'_>, queue: SqsQueue, request: &SqsRequest) -> SqsResult<()> {
    let tags = of_request(request)?;
    if tags.is_empty() {
        return Err(SqsCode::MissingParameter.because("Tags is required, and cannot be empty"));
    }
    replace(call, queue, &Vec::from_iter(tags.keys().cloned()), items(&tags)).await
}

pub async fn remove(call: &SqsCall<'_>, queue: SqsQueue, request: &SqsRequest) -> SqsResult<()> {
    match names("TagKeys", &request.tag_keys)? {
        [] => Err(SqsCode::MissingParameter.because("TagKeys is required, and cannot be empty")),
        keys => replace(call, queue, keys, vec![]).await,
    }
}

/// Replaces the items of these keys with `new` ones.
async fn replace(call: &SqsCall<'_>, queue: SqsQueue, keys: &[String], new: Vec<String>) -> SqsResult<()> {
    call.require_on_group(Operation::AlterConfigs, &queue.group)?;
    call.catch_up().await?;
    let queue = queue.renewed_with_group(&call.image())?;
    let others = parse(queue.text(TAGS)).into_keys().filter(|key| !keys.contains(key)).count();
    if !new.is_empty() && others + new.len() > MAX_TAGS {
        return Err(
            SqsCode::InvalidParameterValue.because(format!("a queue can have at most {MAX_TAGS} tags"))
        );
    }
    let stored = items_in(queue.text(TAGS)).map(str::to_owned);
    let old = Vec::from_iter(stored.filter(|item| keys.contains(&decode(item).0) && !new.contains(item)));
    call.administer(async move |cluster| {
        cluster.change_list(ConfigOwner::Group, &queue.group, (TAGS, ListChange::Append), &new).await?;
        Ok(cluster.change_list(ConfigOwner::Group, &queue.group, (TAGS, ListChange::Subtract), &old).await?)
    })
    .await
}
