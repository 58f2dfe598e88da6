//! The topic ids of OffsetFetch (version 10 and later, KIP-848). The coordinator knows topics by name, as clients of
//! earlier versions do.

use super::code_of;
use common::types::{ErrorCode, Uuid};
use metadata::MetadataImage;
use std::collections::HashMap;
use transport::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use transport::messages::offset_fetch_response::{OffsetFetchResponsePartitions, OffsetFetchResponseTopics};
use transport::messages::{GroupId, OffsetFetchResponse, TopicName};
use transport::wire::text;

/// The ids in a request.
pub(super) struct RequestedIds {
    known: HashMap<TopicName, Uuid>,
    /// By group.
    unknown: HashMap<GroupId, Vec<OffsetFetchRequestTopics>>,
}

impl RequestedIds {
    /// Names the topics of a request, and removes those that this broker does not know.
    pub fn take(groups: &mut [OffsetFetchRequestGroup], image: &MetadataImage) -> RequestedIds {
        let mut ids = RequestedIds { known: HashMap::new(), unknown: HashMap::new() };
        for group in groups {
            let Some(requested) = group.topics.as_mut() else { continue };
            let is_known = |topic: &OffsetFetchRequestTopics| image.topics.by_id(topic.topic_id).is_some();
            let (known, unknown) = std::mem::take(requested).into_iter().partition(is_known);
            *requested = known;
            for topic in requested {
                let found = image.topics.by_id(topic.topic_id);
                topic.name = TopicName(text(found.map_or("", |found| found.name.as_str())));
                ids.known.insert(topic.name.clone(), topic.topic_id);
            }
            ids.unknown.insert(group.group_id.clone(), unknown);
        }
        ids
    }

    /// Adds the ids to the response. Without one, a topic cannot be part of it: it was deleted.
    pub fn add_to(
        &mut self,
        mut response: OffsetFetchResponse,
        image: &MetadataImage,
    ) -> OffsetFetchResponse {
        let RequestedIds { known, unknown } = self;
        let id = |name: &TopicName| {
            let newest = || Some(image.topics.by_name(name)?.id);
            known.get(name).copied().or_else(newest)
        };
        for group in response.groups.iter_mut().filter(|group| group.error_code == 0) {
            group.topics.retain_mut(|topic| {
                let found = id(&topic.name);
                topic.topic_id = found.unwrap_or_default();
                found.is_some()
            });
            let unknown = unknown.remove(&group.group_id).unwrap_or_default();
            group.topics.extend(unknown.into_iter().map(unknown_topic));
        }
        response
    }
}

fn unknown_topic(requested: OffsetFetchRequestTopics) -> OffsetFetchResponseTopics {
    let partition = |index| {
        OffsetFetchResponsePartitions::default()
            .with_partition_index(index)
            .with_committed_offset(-1)
            .with_error_code(code_of(Some(ErrorCode::UnknownTopicId)))
    };
    OffsetFetchResponseTopics::default()
        .with_topic_id(requested.topic_id)
        .with_partitions(requested.partition_indexes.into_iter().map(partition).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::change::{Change, TopicCreated};
    use transport::messages::offset_fetch_response::OffsetFetchResponseGroup;

    const ORDERS: Uuid = Uuid::from_u128(1);
    const ABSENT: Uuid = Uuid::from_u128(2);

    fn image() -> MetadataImage {
        let mut image = MetadataImage::default();
        let created = TopicCreated { id: ORDERS, name: "orders".into() };
        image.apply_all(&[Change::TopicCreated(created)]).unwrap();
        image
    }

    fn group(topics: Option<Vec<OffsetFetchRequestTopics>>) -> OffsetFetchRequestGroup {
        OffsetFetchRequestGroup::default().with_group_id(GroupId(text("g"))).with_topics(topics)
    }

    fn found(names: &[&str]) -> OffsetFetchResponse {
        let topic = |name: &&str| OffsetFetchResponseTopics::default().with_name(TopicName(text(*name)));
        let group = OffsetFetchResponseGroup::default().with_group_id(GroupId(text("g")));
        OffsetFetchResponse::default().with_groups(vec![group.with_topics(names.iter().map(topic).collect())])
    }

    /// The topic ids of the response, each with the error of its partition.
    fn topics(response: &OffsetFetchResponse) -> Vec<(Uuid, Option<i16>)> {
        let topics = response.groups[0].topics.iter();
        topics.map(|topic| (topic.topic_id, topic.partitions.first().map(|found| found.error_code))).collect()
    }

    #[test]
    fn unknown_ids_get_an_error_and_the_others_a_name() {
        let asked =
            |id| OffsetFetchRequestTopics::default().with_topic_id(id).with_partition_indexes(vec![0]);
        let mut groups = [group(Some(vec![asked(ABSENT), asked(ORDERS)]))];
        let mut ids = RequestedIds::take(&mut groups, &image());
        let names: Vec<_> = groups[0].topics.iter().flatten().map(|topic| topic.name.to_string()).collect();
        assert_eq!(names, ["orders"]);
        // The topic was deleted meanwhile.
        let response = ids.add_to(found(&["orders"]), &MetadataImage::default());
        let unknown = ErrorCode::UnknownTopicId.code();
        assert_eq!(topics(&response), [(ORDERS, None), (ABSENT, Some(unknown))]);
    }

    #[test]
    fn all_offsets_of_a_group_lack_those_of_deleted_topics() {
        let mut ids = RequestedIds::take(&mut [group(None)], &image());
        let response = ids.add_to(found(&["deleted", "orders"]), &image());
        assert_eq!(topics(&response), [(ORDERS, None)]);
    }
}
