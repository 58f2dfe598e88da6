//! The operations of the state machine as data, for scenarios and random tests.

use crate::group::command::*;
use crate::group::machine::{GroupMachine, GroupOutput};
use crate::group::share::command::*;
use crate::group::streams::command::*;
use crate::machine::{StepOutput, Ticket};
use common::types::Now;
use metadata::image::TopicsImage;
use std::any::Any;

/// `Join` carries the member id to assign if the member is new.
#[derive(Clone, Debug)]
pub enum GroupCommand {
    Join(JoinGroup, String),
    Sync(SyncGroup),
    Heartbeat(Heartbeat),
    Leave(LeaveGroup),
    ConsumerHeartbeat(ConsumerHeartbeat),
    RegexesResolved(RegexesResolved),
    CommitOffsets(CommitOffsets),
    CommitInTransaction(CommitOffsets, TransactionalCommit),
    FetchOffsets(FetchOffsets),
    DeleteOffsets(DeleteOffsets),
    Describe(String),
    DescribeConsumerGroup(String),
    ShareHeartbeat(ShareHeartbeat),
    DescribeShareGroup(String),
    AlterShareOffsets(AlterShareOffsets),
    DeleteShareOffsets(DeleteShareOffsets),
    AwaitShareWork,
    ShareWorkDone(ShareStateOutcome),
    StreamsHeartbeat(StreamsHeartbeat),
    DescribeStreamsGroup(String),
    List(ListGroups),
    Summarize,
    DeleteGroup(String),
    TopicsDeleted(TopicsDeleted),
    /// All existing topics. Offsets that were committed for others are deleted.
    ReconcileTopics(TopicsImage),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupReply {
    Join(JoinReply),
    Sync(SyncReply),
    Heartbeat(HeartbeatReply),
    Leave(LeaveReply),
    ConsumerHeartbeat(ConsumerHeartbeatReply),
    Topics(CommitReply),
    Fetch(FetchOffsetsReply),
    Describe(DescribeReply),
    DescribeConsumerGroup(DescribeConsumerGroupReply),
    ShareHeartbeat(ShareHeartbeatReply),
    DescribeShareGroup(DescribeShareGroupReply),
    DeleteShareOffsets(DeleteShareOffsetsReply),
    ShareWork(Vec<ShareStateWork>),
    StreamsHeartbeat(StreamsHeartbeatReply),
    DescribeStreamsGroup(DescribeStreamsGroupReply),
    List(Vec<ListedGroup>),
    Summaries(Vec<GroupSummary>),
    /// Also of AlterShareOffsets.
    DeleteGroup(DeleteGroupReply),
    Done,
}

/// Converts the value of a reply, which may come in a later step.
pub type ReplyReader = Box<dyn Fn(Box<dyn Any + Send>) -> GroupReply>;

fn call<R: Send + 'static>(
    ticket: u64,
    reply: fn(R) -> GroupReply,
    operation: impl FnOnce(Ticket<R>) -> GroupOutput,
) -> (GroupOutput, ReplyReader) {
    let read = move |value: Box<dyn Any + Send>| reply(*value.downcast().expect("the type of the ticket"));
    (operation(Ticket::new(ticket)), Box::new(read))
}

/// Runs a heartbeat. If it can be served as the renewal of a session too, checks that both have the same result.
fn consumer_heartbeat(
    machine: &mut GroupMachine,
    heartbeat: &ConsumerHeartbeat,
    ticket: Ticket<ConsumerHeartbeatReply>,
    now: Now,
) -> GroupOutput {
    let ConsumerHeartbeat { group, member, epoch, instance, .. } = heartbeat;
    let renewal = SessionRenewal { group, member, epoch: *epoch, instance: instance.as_deref() };
    let is_bare = heartbeat.rebalance_timeout_ms.is_none()
        && [&heartbeat.rack, &heartbeat.regex, &heartbeat.assignor].iter().all(|field| field.is_none())
        && heartbeat.topics.is_none()
        && heartbeat.owned.is_none();
    let image = (machine.metadata)();
    let renewed = is_bare.then(|| machine.renew_consumer_session(&renewal, &image, now.mono)).flatten();
    let output = machine.consumer_heartbeat(heartbeat, ticket, now);
    if let Some(interval) = renewed {
        let accepted =
            ConsumerHeartbeatAccepted { epoch: *epoch, interval, assignment: None, stale_regexes: vec![] };
        assert_eq!(output.replies[0].value.downcast_ref::<ConsumerHeartbeatReply>(), Some(&Ok(accepted)));
        assert!(output.events.is_empty(), "{:?}", output.events);
    }
    output
}

impl GroupCommand {
    pub fn run(self, machine: &mut GroupMachine, ticket: u64, now: Now) -> (GroupOutput, ReplyReader) {
        match self {
            GroupCommand::Join(join, new_member) => {
                call(ticket, GroupReply::Join, |ticket| machine.join(join, new_member, ticket, now))
            }
            GroupCommand::Sync(sync) => {
                call(ticket, GroupReply::Sync, |ticket| machine.sync(sync, ticket, now))
            }
            GroupCommand::Heartbeat(heartbeat) => call(ticket, GroupReply::Heartbeat, |ticket| {
                StepOutput::reply(ticket, machine.heartbeat(&heartbeat, now))
            }),
            GroupCommand::Leave(leave) => {
                call(ticket, GroupReply::Leave, |ticket| machine.leave(leave, ticket, now))
            }
            GroupCommand::ConsumerHeartbeat(heartbeat) => {
                call(ticket, GroupReply::ConsumerHeartbeat, |ticket| {
                    consumer_heartbeat(machine, &heartbeat, ticket, now)
                })
            }
            GroupCommand::RegexesResolved(resolved) => {
                call(ticket, done, |ticket| machine.regexes_resolved(resolved, ticket, now))
            }
            GroupCommand::CommitOffsets(commit) => {
                call(ticket, GroupReply::Topics, |ticket| machine.commit(commit, None, ticket, now))
            }
            GroupCommand::CommitInTransaction(commit, transaction) => {
                call(ticket, GroupReply::Topics, |ticket| {
                    machine.commit(commit, Some(transaction), ticket, now)
                })
            }
            GroupCommand::FetchOffsets(fetch) => {
                call(ticket, GroupReply::Fetch, |ticket| StepOutput::reply(ticket, machine.fetch(fetch)))
            }
            GroupCommand::DeleteOffsets(delete) => {
                call(ticket, GroupReply::Topics, |ticket| machine.delete_offsets(delete, ticket))
            }
            GroupCommand::Describe(group) => call(ticket, GroupReply::Describe, |ticket| {
                StepOutput::reply(ticket, machine.describe(&group))
            }),
            GroupCommand::DescribeConsumerGroup(group) => {
                call(ticket, GroupReply::DescribeConsumerGroup, |ticket| {
                    StepOutput::reply(ticket, machine.describe_consumer_group(&group))
                })
            }
            GroupCommand::List(list) => {
                call(ticket, GroupReply::List, |ticket| StepOutput::reply(ticket, machine.list(&list)))
            }
            GroupCommand::Summarize => call(ticket, GroupReply::Summaries, |ticket| {
                StepOutput::reply(ticket, machine.summaries_where(|_| true))
            }),
            GroupCommand::DeleteGroup(group) => {
                call(ticket, GroupReply::DeleteGroup, |ticket| machine.delete_group(&group, ticket, now))
            }
            GroupCommand::TopicsDeleted(deleted) => call(ticket, done, |ticket| {
                machine.topics_deleted(deleted);
                StepOutput::reply(ticket, ())
            }),
            GroupCommand::ReconcileTopics(topics) => call(ticket, done, |ticket| {
                machine.reconcile_topics(&topics, now);
                StepOutput::reply(ticket, ())
            }),
            GroupCommand::StreamsHeartbeat(heartbeat) => {
                call(ticket, GroupReply::StreamsHeartbeat, |ticket| {
                    machine.streams_heartbeat(&heartbeat, ticket, now)
                })
            }
            GroupCommand::DescribeStreamsGroup(group) => {
                call(ticket, GroupReply::DescribeStreamsGroup, |ticket| {
                    StepOutput::reply(ticket, machine.describe_streams_group(&group))
                })
            }
            share => share.run_for_share_group(machine, ticket, now),
        }
    }

    fn run_for_share_group(
        self,
        machine: &mut GroupMachine,
        ticket: u64,
        now: Now,
    ) -> (GroupOutput, ReplyReader) {
        match self {
            GroupCommand::ShareHeartbeat(heartbeat) => call(ticket, GroupReply::ShareHeartbeat, |ticket| {
                machine.share_heartbeat(&heartbeat, ticket, now)
            }),
            GroupCommand::DescribeShareGroup(group) => {
                call(ticket, GroupReply::DescribeShareGroup, |ticket| {
                    StepOutput::reply(ticket, machine.describe_share_group(&group))
                })
            }
            GroupCommand::AlterShareOffsets(alter) => call(ticket, GroupReply::DeleteGroup, |ticket| {
                machine.alter_share_offsets(alter, ticket, now)
            }),
            GroupCommand::DeleteShareOffsets(delete) => {
                call(ticket, GroupReply::DeleteShareOffsets, |ticket| {
                    machine.delete_share_offsets(delete, ticket, now)
                })
            }
            GroupCommand::AwaitShareWork => {
                call(ticket, GroupReply::ShareWork, |ticket| machine.await_share_work(ticket, now))
            }
            GroupCommand::ShareWorkDone(outcome) => {
                call(ticket, done, |ticket| machine.share_work_done(outcome, ticket, now))
            }
            other => panic!("{other:?} is not for a share group"),
        }
    }
}

fn done((): ()) -> GroupReply {
    GroupReply::Done
}
