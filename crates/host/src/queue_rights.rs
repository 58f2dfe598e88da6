//! The permissions on a queue's own topics that follow from those on the queue. They apply only where no ACL decides.

use config::Overrides;
use metadata::MetadataImage;
use metadata::change::{AclResourceType, Operation};
use metadata::image::{AclRequester, AclVerdict, ConfigResource};
use metadata::principals::DEAD_LETTER_TOPIC;
use metadata::queue_records::owners;

pub(crate) fn follow(
    image: &MetadataImage,
    requester: AclRequester<'_>,
    kind: AclResourceType,
    name: &str,
) -> bool {
    match kind {
        AclResourceType::Topic => {
            image.configs.of(&ConfigResource::topic(name)).is_some_and(|own| on_part(image, requester, own))
        }
        AclResourceType::Group => for_redrive(image, requester, name),
        _ => false,
    }
}

/// Whether the requester may perform its operation on a topic with these values, which may be a deleted one.
pub fn on_part(image: &MetadataImage, requester: AclRequester<'_>, values: &Overrides) -> bool {
    let mut owners = owners(values);
    owners.retain(|owner| !owner.is_adopted);
    let is_allowed = |kind, name: &str| image.acls.check(kind, name, requester) == AclVerdict::Allowed;
    let groups = Vec::from_iter(owners.iter().filter_map(|owner| owner.group.as_deref()));
    // A dead-letter topic has the records of all its queues.
    let has_queues =
        !owners.is_empty() && owners.iter().all(|it| is_allowed(AclResourceType::Topic, &it.queue));
    match requester.operation {
        _ if groups.is_empty() => has_queues,
        Operation::Write => false,
        Operation::Read => has_queues && groups.iter().any(|group| is_allowed(AclResourceType::Group, group)),
        _ => has_queues,
    }
}

/// A redrive finds the dead-letter topic among the group's settings, and keeps its position in `GROUP.redrive`.
fn for_redrive(image: &MetadataImage, requester: AclRequester<'_>, name: &str) -> bool {
    let group = match (requester.operation, name.strip_suffix(".redrive")) {
        (Operation::DescribeConfigs, _) => name,
        (Operation::Read | Operation::Describe, Some(group)) => group,
        _ => return false,
    };
    let Some(letters) = image.configs.get(&ConfigResource::group(group), DEAD_LETTER_TOPIC) else {
        return false;
    };
    let reader = AclRequester { operation: Operation::Read, ..requester };
    image
        .configs
        .part_owners(letters.trim())
        .iter()
        .any(|it| !it.is_adopted && it.group.as_deref() == Some(group))
        && image.acls.check(AclResourceType::Group, group, reader) == AclVerdict::Allowed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acls::refusal;
    use crate::testing::{image_with, with_authorizer};

    const QUEUE: [&str; 5] = [
        "topic dlq.jobs drave.recorded.owners=own jobs workers",
        "topic delay drave.recorded.owners=own jobs",
        "topic shared drave.recorded.owners=own jobs workers,own mails workers",
        "topic old drave.recorded.owners=adopted jobs workers",
        "group workers errors.deadletterqueue.topic.name=dlq.jobs",
    ];

    #[test]
    fn rights_on_a_queue_extend_to_its_own_topics() {
        let worker = ["Allow Read topic jobs", "Allow Read group workers"];
        let rows: [(&[&str], &str, bool); 15] = [
            (&worker, "Read topic dlq.jobs", true),
            (&worker, "DescribeConfigs group workers", true),
            (&worker, "Read group workers.redrive", true),
            (&worker, "Delete group workers.redrive", false),
            (&worker, "Read topic dlq.sqs.jobs", false),
            (&worker, "Read topic shared", false),
            (&worker, "Read topic old", false),
            (&worker, "Delete topic dlq.jobs", false),
            (&worker, "Write topic delay", false),
            (&[worker[0], worker[1], "Deny Read topic dlq.jobs"], "Read topic dlq.jobs", false),
            (&["Allow Read topic jobs", "Allow Read group others"], "Read topic dlq.jobs", false),
            (&["Allow Read group workers"], "Read topic dlq.jobs", false),
            (&["Allow All topic jobs", "Allow All group workers"], "Write topic dlq.jobs", false),
            (&["Allow Write topic jobs"], "Write topic delay", true),
            (&["Allow All topic jobs", "Deny Write topic jobs"], "Write topic delay", false),
        ];
        for (acls, request, expected) in rows {
            let (operation, kind, name) = crate::testing::request(request);
            let requester = AclRequester::alone("User:ann", "h", operation);
            let verdict = refusal(&with_authorizer(), &image_with(&QUEUE, acls), requester, kind, name);
            assert_eq!(verdict.is_none(), expected, "{acls:?}: {request}");
        }
    }
}
