//! The audit events of the requests that change groups from outside.

use super::{BegunChanges, ChangeList, ChangeRequest, object};
use crate::api::authorizer::Resource;
use common::audit::AuditKind;
use metadata::change::Operation;
use serde_json::{Value, json};
use transport::messages::*;

impl ChangeRequest for OffsetCommitRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Read);
    /// A consumer that assigns its own partitions commits like an administrator who resets offsets.
    const KIND: AuditKind = AuditKind::RoutineChange;

    fn is_change(&self) -> bool {
        self.generation_id_or_member_epoch < 0
    }

    fn list(&self, changes: &mut ChangeList<'_>) {
        let topics = self.topics.iter().map(|topic| {
            let offsets = topic.partitions.iter().map(|it| (it.partition_index, it.committed_offset));
            (changes.topic_name(&topic.name, topic.topic_id), object(offsets))
        });
        let details = object([("offsets", object(topics))]);
        changes.add(Resource::Group(&self.group_id), details);
    }
}

impl ChangeRequest for OffsetDeleteRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Delete);

    fn list(&self, changes: &mut ChangeList<'_>) {
        let topics = self.topics.iter().map(|topic| {
            (topic.name.as_str(), Value::from_iter(topic.partitions.iter().map(|it| it.partition_index)))
        });
        changes.add(Resource::Group(&self.group_id), object([("partitions", object(topics))]));
    }

    fn conclude(response: &OffsetDeleteResponse, changes: &mut BegunChanges) {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        changes.add_part_codes(response.error_code, partitions.map(|it| it.error_code));
    }
}

impl ChangeRequest for DeleteGroupsRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Delete);

    fn list(&self, changes: &mut ChangeList<'_>) {
        self.groups_names.iter().for_each(|group| changes.add(Resource::Group(group), json!({})));
    }

    fn conclude(response: &DeleteGroupsResponse, changes: &mut BegunChanges) {
        response.results.iter().for_each(|group| changes.add_codes(&group.group_id, [group.error_code]));
    }
}

impl ChangeRequest for LeaveGroupRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Read);

    /// A member that leaves names only itself, by its member id. Only its reason can show that it was removed.
    fn is_change(&self) -> bool {
        let is_removed = |member: &leave_group_request::MemberIdentity| {
            member.member_id.is_empty()
                || member.reason.as_ref().is_some_and(|why| why.contains("by an admin"))
        };
        self.members.len() > 1 || self.members.iter().any(is_removed)
    }

    fn list(&self, changes: &mut ChangeList<'_>) {
        let members = self.members.iter().map(|it| it.group_instance_id.as_deref().unwrap_or(&it.member_id));
        changes.add(Resource::Group(&self.group_id), json!({ "members": Value::from_iter(members) }));
    }

    fn conclude(response: &LeaveGroupResponse, changes: &mut BegunChanges) {
        changes.add_part_codes(response.error_code, response.members.iter().map(|it| it.error_code));
    }
}

impl ChangeRequest for AlterShareGroupOffsetsRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Read);

    fn list(&self, changes: &mut ChangeList<'_>) {
        let topics = self.topics.iter().map(|topic| {
            let offsets = topic.partitions.iter().map(|it| (it.partition_index, it.start_offset));
            (topic.topic_name.as_str(), object(offsets))
        });
        changes.add(Resource::Group(&self.group_id), object([("offsets", object(topics))]));
    }

    fn conclude(response: &AlterShareGroupOffsetsResponse, changes: &mut BegunChanges) {
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        changes.add_part_codes(response.error_code, partitions.map(|it| it.error_code));
    }
}

impl ChangeRequest for DeleteShareGroupOffsetsRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Delete);

    fn list(&self, changes: &mut ChangeList<'_>) {
        let topics = Value::from_iter(self.topics.iter().map(|topic| topic.topic_name.as_str()));
        changes.add(Resource::Group(&self.group_id), json!({ "topics": topics }));
    }

    fn conclude(response: &DeleteShareGroupOffsetsResponse, changes: &mut BegunChanges) {
        changes.add_part_codes(response.error_code, response.responses.iter().map(|it| it.error_code));
    }
}
