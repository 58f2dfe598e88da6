//! A log line for each topic that a client creates, deletes or restores, so that operators find the client later.

use super::context::Context;

#[derive(Clone, Copy, Debug)]
pub(super) enum TopicChange {
    Created,
    CreatedByFirstUse,
    Deleted,
    Restored,
}

impl TopicChange {
    fn text(self) -> &'static str {
        match self {
            TopicChange::Created => "created",
            TopicChange::CreatedByFirstUse => "auto-created on first use",
            TopicChange::Deleted => "deleted",
            TopicChange::Restored => "restored",
        }
    }
}

/// Principals and client ids may contain any character, so their `Debug` form is logged.
pub(super) fn log_topic_change(cx: &Context, topic: &str, change: TopicChange) {
    tracing::info!(
        name: common::USER_ACTION,
        user = ?cx.peer.principal(),
        address = cx.peer.host(),
        client = ?cx.header.client_id.as_deref().unwrap_or_default(),
        "topic {topic} {}",
        change.text(),
    );
}
