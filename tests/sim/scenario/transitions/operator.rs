//! The operator reads the plan of a transition, confirms it, and repeats both after any failure.

use super::Run;
use super::ledger::JobState;
use crate::client::{Client, command};
use crate::setup::REPLICAS;
use common::mirror::*;
use futures_util::future::{FutureExt, MaybeDone, maybe_done};
use std::pin::Pin;
use std::time::Duration;
use tokio::time::timeout;

/// The most crashes during one transition.
const MAX_CRASHES: usize = 2;
/// A crash follows one of the first metadata entries of a command, which separate its phases.
const MAX_ENTRIES: usize = 4;
/// Times in ms.
const MAX_CRASH_DELAY: usize = 8;
const MAX_DOWNTIME: usize = 1_500;
/// The operator interrupts a command after this time, because a node without power sends no error.
const PATIENCE: Duration = Duration::from_secs(9);
const PROTECTION: &str = "drave.deletion.protection";

/// Each takes place in the cluster that the applications do not use.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Transition {
    Create,
    Promote,
    Failover,
    Failback,
    Rejoin,
}

impl Run {
    /// Returns all that the confirmed plans and their results have listed.
    pub(super) fn perform(&mut self, transition: Transition) -> MirrorReport {
        let mut crashes = if transition == Transition::Create { 0 } else { self.rng.below(MAX_CRASHES + 1) };
        let mut listed = MirrorReport::default();
        self.eventually(&format!("the {transition:?} keeps failing"), |run| {
            run.world.note(&format!("{transition:?} of mirror {}", run.mirror));
            let errors = run.attempt(transition, &mut crashes, &mut listed).err().unwrap_or_default();
            tracing::info!(?errors, "the command has ended");
            if errors.iter().any(|error| error.contains(PROTECTION)) {
                let line = format!("topic set _schemas {PROTECTION}=false");
                run.world.complete(command::perform(&run.other, &line));
            }
            if errors.iter().any(|error| error.contains("has stopped the copying")) {
                run.world.complete(command::perform(&run.other, &format!("mirror resume {}", run.mirror)));
            }
            if transition == Transition::Promote
                && errors.iter().any(|error| error.contains("redriven record"))
            {
                run.drain_queue();
            }
            errors
        });
        tracing::info!(?listed.differences, "the operator has confirmed");
        self.await_health(&self.other.clone());
        if transition != Transition::Failover {
            self.await_health(&self.serving.clone());
        }
        listed
    }

    fn attempt(
        &mut self,
        transition: Transition,
        crashes: &mut usize,
        listed: &mut MirrorReport,
    ) -> Result<(), Vec<String>> {
        let plan = self.world.complete(send(self.other.clone(), self.request(transition, None)))?;
        let discarded = plan.plan.iter().map(|it| it.to_discard).sum();
        listed.plan.extend(plan.plan);
        listed.comparison_age_ms = listed.comparison_age_ms.or(plan.comparison_age_ms);
        listed.differences.extend(plan.differences);
        let confirmation = send(self.other.clone(), self.request(transition, Some(discarded)));
        let mut confirmation = Box::pin(maybe_done(confirmation));
        if *crashes > 0 {
            *crashes -= 1;
            self.crash_during(confirmation.as_mut(), transition);
        }
        self.world.complete(confirmation.as_mut());
        let result = confirmation.as_mut().take_output().expect("the command has ended")?;
        listed.comparison_age_ms = listed.comparison_age_ms.or(result.comparison_age_ms);
        listed.differences.extend(result.differences);
        Ok(())
    }

    fn request(&self, transition: Transition, confirmed: Option<i64>) -> MirrorRequest {
        let order = match transition {
            Transition::Create | Transition::Failback => MirrorChangeRequest::Create(MirrorCreation {
                source: command::mirror_source(&self.serving),
                options: MirrorOptions { copies_acls: true, ..MirrorOptions::default() },
                is_failback: transition == Transition::Failback,
                confirmed,
            }),
            Transition::Promote | Transition::Failover => MirrorChangeRequest::Promote(MirrorPromotion {
                topics: vec![],
                is_failover: transition == Transition::Failover,
                is_confirmed: confirmed.is_some(),
            }),
            Transition::Rejoin => MirrorChangeRequest::Rejoin(MirrorRejoin { topics: vec![], confirmed }),
        };
        MirrorRequest::Change { name: self.mirror.clone(), order: Box::new(order) }
    }

    /// Half of the crashes hit the node that serves the command.
    fn crash_during(&mut self, mut command: Pin<&mut MaybeDone<impl Future>>, transition: Transition) {
        let mirror = self.other.clone();
        let has_source = transition != Transition::Failover;
        let (victim, at) = match self.rng.below(4) {
            0 if has_source => (self.serving.clone(), self.rng.below(REPLICAS)),
            0 | 1 => (mirror.clone(), 1 + self.rng.below(REPLICAS - 1)),
            _ => (mirror.clone(), 0),
        };
        // Without fsync, only one machine at a time may lack records.
        self.await_health(&victim);
        let last_entry = self.applied_index(&mirror) + 1 + self.rng.below(MAX_ENTRIES) as u64;
        while self.applied_index(&mirror) < last_entry && !self.advance(command.as_mut()) {}
        (0..self.rng.below(MAX_CRASH_DELAY)).for_each(|_| _ = self.advance(command.as_mut()));
        let loses_power = self.rng.one_in(2);
        self.world.note(&format!("node {} crashes, loses power: {loses_power}", victim.brokers[at]));
        if loses_power {
            self.cluster(&victim).cut_power(at)
        } else {
            self.cluster(&victim).kill(at)
        }
        (0..self.rng.below(MAX_DOWNTIME)).for_each(|_| _ = self.advance(command.as_mut()));
        self.cluster(&victim).start(at);
    }

    /// Lets a millisecond pass. Returns whether the command has ended.
    fn advance(&mut self, command: Pin<&mut MaybeDone<impl Future>>) -> bool {
        self.world.tick();
        self.world.as_client(|| command.now_or_never()).is_some()
    }

    fn applied_index(&mut self, client: &Client) -> u64 {
        let views = self.cluster(client).views();
        views.iter().map(|(_, view)| view.metadata.image().applied.index).max().unwrap_or(0)
    }

    /// Describes the lag that `drave mirror verify` reports. The command may fail only because of redriven jobs.
    pub(super) fn verify(&mut self) -> Vec<String> {
        let request = MirrorRequest::Verify(self.mirror.clone());
        let differences = match self.world.complete(send(self.other.clone(), request)) {
            Ok(report) => report.differences,
            Err(errors) => return errors,
        };
        let has_redriven = self.ledger.has_jobs(JobState::Redriven);
        let is_expected =
            |it: &MirrorDifference| has_redriven && it.detail.contains("cannot be delivered by this cluster");
        let failures = differences.iter().filter(|it| it.fails_verification() && !is_expected(it));
        self.violations.extend(failures.map(|it| format!("verify fails: {it:?}")));
        differences.iter().filter(|it| it.is_lag).map(|it| format!("{it:?}")).collect()
    }
}

async fn send(client: Client, request: MirrorRequest) -> Result<MirrorReport, Vec<String>> {
    let mut cluster = command::connect(&client).await.map_err(|error| vec![error.to_string()])?;
    let report =
        timeout(PATIENCE, cluster.mirror(&request)).await.map_err(|_| vec!["interrupted".to_owned()])?;
    let report = report.map_err(|error| vec![error.to_string()])?;
    if report.errors.is_empty() { Ok(report) } else { Err(report.errors) }
}
