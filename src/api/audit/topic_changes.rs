//! The audit events of the requests that change topics and their partitions.

use super::{BegunChanges, ChangeList, ChangeRequest, object, shown_value};
use crate::api::authorizer::Resource;
use common::audit::AuditKind;
use common::types::{ErrorCode, Uuid};
use config::Scope;
use metadata::change::Operation;
use serde_json::{Value, json};
use storage::kafka_uuid;
use transport::messages::create_topics_request::CreatableTopic;
use transport::messages::*;
use transport::wire::tagged;

fn ids(brokers: &[BrokerId]) -> Value {
    brokers.iter().map(|id| id.0).collect()
}

/// The details of a new topic. -1 stands for the default.
pub(in crate::api) fn topic_details<'a>(
    partitions: i32,
    replication_factor: i16,
    configs: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> Value {
    let configs = object(configs.map(|(key, value)| (key, shown_value(Scope::Topic, key, value))));
    json!({ "partitions": partitions, "replication_factor": replication_factor, "configs": configs })
}

fn creation_details(topic: &CreatableTopic) -> Value {
    let configs = topic.configs.iter().map(|config| (config.name.as_str(), config.value.as_deref()));
    let mut details = topic_details(topic.num_partitions, topic.replication_factor, configs);
    if !topic.assignments.is_empty() {
        details["replicas"] =
            object(topic.assignments.iter().map(|it| (it.partition_index, ids(&it.broker_ids))));
    }
    details
}

impl ChangeRequest for CreateTopicsRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Create);

    fn list(&self, changes: &mut ChangeList<'_>) {
        let is_restore = crate::api::restored_topics::asks_for_restore(&self.topics);
        for topic in self.topics.iter().filter(|_| is_restore || !self.validate_only) {
            let replaces = topic.unknown_tagged_fields.contains_key(&tagged::REPLACE);
            let details = if is_restore {
                json!({ "restore": true, "replace": replaces })
            } else {
                creation_details(topic)
            };
            changes.add(Resource::Topic(&topic.name), details);
        }
    }

    fn conclude(response: &CreateTopicsResponse, changes: &mut BegunChanges) {
        response.topics.iter().for_each(|topic| changes.add_codes(&topic.name, [topic.error_code]));
    }
}

impl ChangeRequest for DeleteTopicsRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Delete);

    fn list(&self, changes: &mut ChangeList<'_>) {
        let details = json!({ "permanent": self.unknown_tagged_fields.contains_key(&tagged::FINAL) });
        for name in &self.topic_names {
            changes.add(Resource::Topic(name), details.clone());
        }
        for topic in &self.topics {
            let name =
                changes.topic_name(topic.name.as_ref().map_or("", |name| name.as_str()), topic.topic_id);
            let key = if topic.topic_id.is_nil() { name.clone() } else { id_key(topic.topic_id) };
            changes.add_keyed(
                &key,
                Resource::Topic(&name),
                Resource::Topic(&name).to_string(),
                details.clone(),
            );
        }
    }

    fn conclude(response: &DeleteTopicsResponse, changes: &mut BegunChanges) {
        for topic in &response.responses {
            changes.add_codes(&id_key(topic.topic_id), [topic.error_code]);
            changes.add_codes(topic.name.as_ref().map_or("", |name| name.as_str()), [topic.error_code]);
        }
    }
}

/// No topic has this name.
fn id_key(id: Uuid) -> String {
    format!("id:{}", kafka_uuid::encode(id))
}

impl ChangeRequest for CreatePartitionsRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Alter);

    fn list(&self, changes: &mut ChangeList<'_>) {
        for topic in self.topics.iter().filter(|_| !self.validate_only) {
            let mut details = json!({ "partitions": topic.count });
            if let Some(assignments) = topic.assignments.as_ref().filter(|all| !all.is_empty()) {
                details["replicas"] = assignments.iter().map(|it| ids(&it.broker_ids)).collect();
            }
            changes.add(Resource::Topic(&topic.name), details);
        }
    }

    fn conclude(response: &CreatePartitionsResponse, changes: &mut BegunChanges) {
        response.results.iter().for_each(|topic| changes.add_codes(&topic.name, [topic.error_code]));
    }
}

impl ChangeRequest for DeleteRecordsRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Delete);
    /// Kafka Streams empties its repartition topics.
    const KIND: AuditKind = AuditKind::RoutineChange;

    fn list(&self, changes: &mut ChangeList<'_>) {
        for topic in &self.topics {
            let offsets = object(topic.partitions.iter().map(|it| (it.partition_index, it.offset)));
            changes.add(Resource::Topic(&topic.name), json!({ "before_offsets": offsets }));
        }
    }

    fn conclude(response: &DeleteRecordsResponse, changes: &mut BegunChanges) {
        for topic in &response.topics {
            changes.add_codes(&topic.name, topic.partitions.iter().map(|it| it.error_code));
            let deleted = topic.partitions.iter().filter(|it| it.error_code == 0);
            let starts = object(deleted.map(|it| (it.partition_index, it.low_watermark)));
            changes.add_detail(&topic.name, "start_offsets", starts);
        }
    }
}

impl ChangeRequest for AlterReplicaLogDirsRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Alter);

    fn list(&self, changes: &mut ChangeList<'_>) {
        for (dir, topic) in self.dirs.iter().flat_map(|dir| dir.topics.iter().map(move |topic| (dir, topic)))
        {
            let details = json!({ "log_dir": dir.path.as_str(), "partitions": topic.partitions });
            changes.add(Resource::Topic(&topic.name), details);
        }
    }

    fn conclude(response: &AlterReplicaLogDirsResponse, changes: &mut BegunChanges) {
        for topic in &response.results {
            changes.add_codes(&topic.topic_name, topic.partitions.iter().map(|it| it.error_code));
        }
    }
}

impl ChangeRequest for AlterPartitionReassignmentsRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Alter);

    /// Null cancels a reassignment.
    fn list(&self, changes: &mut ChangeList<'_>) {
        for topic in &self.topics {
            let replicas =
                topic.partitions.iter().map(|it| (it.partition_index, it.replicas.as_deref().map(ids)));
            changes.add(Resource::Topic(&topic.name), object([("replicas", object(replicas))]));
        }
    }

    fn conclude(response: &AlterPartitionReassignmentsResponse, changes: &mut BegunChanges) {
        changes.add_request_code(response.error_code);
        for topic in &response.responses {
            changes.add_codes(&topic.name, topic.partitions.iter().map(|it| it.error_code));
        }
    }
}

/// The key of an election in all partitions.
const ALL_TOPICS: &str = "all topics";

impl ChangeRequest for ElectLeadersRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Alter);

    fn list(&self, changes: &mut ChangeList<'_>) {
        let election = if self.election_type == 0 { "preferred" } else { "unclean" };
        let Some(topics) = &self.topic_partitions else {
            let resource = Resource::Cluster.to_string();
            return changes.add_keyed(
                ALL_TOPICS,
                Resource::Cluster,
                resource,
                json!({ "election": election }),
            );
        };
        for topic in topics {
            let details = json!({ "election": election, "partitions": topic.partitions });
            changes.add(Resource::Topic(&topic.topic), details);
        }
    }

    fn conclude(response: &ElectLeadersResponse, changes: &mut BegunChanges) {
        let as_wanted = |code| if code == ErrorCode::ElectionNotNeeded.code() { 0 } else { code };
        changes.add_request_code(response.error_code);
        if response.replica_election_results.is_empty() {
            changes.add_codes(ALL_TOPICS, [response.error_code]);
        }
        for topic in &response.replica_election_results {
            for key in [topic.topic.as_str(), ALL_TOPICS] {
                changes.add_codes(key, topic.partition_result.iter().map(|it| as_wanted(it.error_code)));
            }
        }
    }
}
