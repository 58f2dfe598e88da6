//! The inputs of one step on a group, and the output that it collects.

use super::command::{JoinRefused, JoinReply, JoinedGroup, SyncReply};
use super::config::GroupConfig;
use super::machine::GroupOutput;
use super::memory::MemoryRefusals;
use crate::machine::Ticket;
use common::types::{ErrorCode, Mono, Now};
use std::time::Duration;

#[derive(Debug)]
pub struct GroupStep<'a> {
    /// The id of the group.
    pub group: &'a str,
    pub config: &'a GroupConfig,
    pub now: Now,
    /// The bytes by which the group may grow.
    pub free_memory: usize,
    refusals: &'a MemoryRefusals,
    pub out: GroupOutput,
    /// The earliest deadline that this step set.
    pub next_deadline: Option<Mono>,
    /// The reason of the rebalance that this step began.
    pub rebalance: Option<String>,
}

impl<'a> GroupStep<'a> {
    pub(super) fn new(
        group: &'a str,
        config: &'a GroupConfig,
        now: Now,
        free_memory: usize,
        refusals: &'a MemoryRefusals,
    ) -> Self {
        let out = GroupOutput::default();
        GroupStep { group, config, now, free_memory, refusals, out, next_deadline: None, rebalance: None }
    }

    /// Reports that the group has reached the memory limit. Returns the error for the client.
    pub(crate) fn out_of_memory(&self) -> ErrorCode {
        self.refusals.refuse(self.group, self.now.mono)
    }

    pub fn reply<R: Send + 'static>(&mut self, ticket: Ticket<R>, reply: R) {
        self.out.replies.push(ticket.answer(reply));
    }

    pub fn joined(&mut self, ticket: Ticket<JoinReply>, joined: JoinedGroup) {
        self.reply(ticket, Ok(joined));
    }

    pub(crate) fn refuse_join(&mut self, ticket: Ticket<JoinReply>, error: ErrorCode, member: &str) {
        self.reply(ticket, Err(JoinRefused { error, member: member.to_owned() }));
    }

    pub(crate) fn refuse_sync(&mut self, ticket: Ticket<SyncReply>, error: ErrorCode) {
        self.reply(ticket, Err(error));
    }

    /// Returns the time `delay` from now and schedules a tick for it.
    pub fn deadline(&mut self, delay: Duration) -> Mono {
        let at = self.now.mono.plus(delay);
        self.next_deadline = Some(self.next_deadline.map_or(at, |earliest| earliest.min(at)));
        at
    }
}
