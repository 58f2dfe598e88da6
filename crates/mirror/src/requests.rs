//! Serves the requests of `drave mirror`.

use super::acls::read_acls;
use super::problems::{late_records, late_topics};
use super::report::{gather, linked_topics};
use super::{Mirror, MirrorError, MirrorResult, Patterns};
use crate::MirrorServices;
use common::mirror::*;
use common::problems::abridged;
use futures_util::future::BoxFuture;
use metadata::controller::MirrorEdit;
use metadata::image::TopicImage;
use metadata::principals::PresentUser;
use std::sync::Arc;

const MIN_THROTTLE: u64 = 1024;

pub(super) const UNDONE_RETURN: &str = "an interrupted failback or rejoin is undone, so its topics are writable with this cluster's own records; offsets, settings and ACLs that it has replaced are not restored";

pub fn serve(
    services: &Arc<MirrorServices>,
    request: MirrorRequest,
    user: PresentUser,
) -> BoxFuture<'_, MirrorReport> {
    Box::pin(async move {
        let (image, mut report) = (services.broker.metadata.image(), MirrorReport::default());
        report.mirrors.extend(image.mirrors.iter().map(|(name, it)| MirrorSummary {
            name: name.clone(),
            bootstrap: it.source.bootstrap().into(),
            options: it.options.clone(),
            is_paused: it.is_paused,
            has_ended: it.has_ended,
        }));
        match request {
            MirrorRequest::Describe => report.topics = linked_topics(&image, None),
            MirrorRequest::Show(name) => {
                report.topics = gather(services, name.as_deref()).await;
                let name = name.unwrap_or_default();
                let findings = services.mirror(&name).findings();
                report.notes = [findings.errors(), findings.notes()].concat();
                let late = late_records(&image, &name, &findings)
                    .into_iter()
                    .chain(late_topics(&image, &name, &findings));
                report.notes.extend(late.map(|problem| problem.summary));
            }
            MirrorRequest::Verify(name) => {
                let outcome = services.mirror(&name).verify(&mut report).await;
                report.errors.extend(outcome.err().map(|error| error.to_string()));
            }
            MirrorRequest::CompareRecords { name, from } => {
                let outcome = services.mirror(&name).compare_records(from, &mut report).await;
                report.errors.extend(outcome.err().map(|error| error.to_string()));
            }
            MirrorRequest::Change { name, order: request } => {
                let outcome = services.mirror(&name).change(*request, user, &mut report).await;
                report.errors.extend(outcome.err().map(|error| error.to_string()));
            }
        }
        report
    })
}

impl Mirror {
    async fn change(
        &self,
        request: MirrorChangeRequest,
        user: PresentUser,
        report: &mut MirrorReport,
    ) -> MirrorResult<()> {
        match request {
            MirrorChangeRequest::Create(creation) => self.create(creation, user, report).await,
            MirrorChangeRequest::Promote(request) if request.is_failover => {
                self.fail_over(request, report).await
            }
            MirrorChangeRequest::Promote(promotion) => self.promote(promotion, report).await,
            MirrorChangeRequest::Set { source, options } => self.set(source, options, user).await,
            MirrorChangeRequest::Pause => self.check_running()?.redefine(|it| it.is_paused = true).await,
            MirrorChangeRequest::Resume => self.resume(report).await,
            MirrorChangeRequest::PlanSet(options) => {
                self.check_new_owner(&user, &options).await?;
                self.plan_set(&options, report).await
            }
            MirrorChangeRequest::Rejoin(rejoin) => self.rejoin(rejoin, &user, report).await,
            MirrorChangeRequest::Delete => {
                let old = Some(Box::new((*self.definition()?).clone()));
                self.edit_all(vec![MirrorEdit::Define { old, new: None }]).await
            }
        }
    }

    async fn resume(&self, report: &mut MirrorReport) -> MirrorResult<()> {
        let _switchover = self.switchover.lock().await;
        let (follows_again, is_writable_again) =
            (self.undo_promotions(|_| true).await?, self.undo_returns(|_| true).await?);
        if is_writable_again {
            report.notes.push(format!("warning: {UNDONE_RETURN}"));
        }
        let definition = self.definition()?;
        if !definition.promoted_topics.is_empty() {
            let names = abridged(&Vec::from_iter(definition.promoted_topics.iter().cloned()));
            report.notes.push(format!(
                "{names}: promoted topics follow again only after drave mirror rejoin {}",
                self.name
            ));
        }
        if (follows_again || is_writable_again) && definition.has_ended {
            return Ok(());
        }
        self.check_running()?.redefine(|it| it.is_paused = false).await
    }

    fn check_running(&self) -> MirrorResult<&Mirror> {
        if self.definition()?.has_ended {
            return Err(MirrorError::Ended(self.name.clone()));
        }
        Ok(self)
    }

    /// The topics in which a switch has begun, but not ended.
    pub(super) fn switching_topics(&self, state: MirrorState) -> Vec<Arc<TopicImage>> {
        let image = self.image();
        let topics = image.topics.mirrored_by(&self.name).into_iter().filter(|(_, link)| link.state == state);
        topics.map(|(topic, _)| topic.clone()).collect()
    }

    /// Returns the chosen topics of an unfinished switch to the mirror. Tells whether there were any.
    pub(super) async fn undo_promotions(&self, is_chosen: impl Fn(&str) -> bool) -> MirrorResult<bool> {
        let mut topics = self.switching_topics(MirrorState::Promoting);
        topics.retain(|topic| is_chosen(&topic.name));
        self.edit_all(topics.iter().map(|it| MirrorEdit::CancelPromotion { topic: it.id }).collect()).await?;
        Ok(!topics.is_empty())
    }

    /// Makes the chosen topics of an unfinished failback or rejoin writable again, and tells whether there were any.
    pub(super) async fn undo_returns(&self, is_chosen: impl Fn(&str) -> bool) -> MirrorResult<bool> {
        let mut topics = self.switching_topics(MirrorState::Rejoining);
        topics.retain(|topic| is_chosen(&topic.name));
        let was_promoted =
            |topic: &TopicImage| topic.mirror.as_ref().is_some_and(|it| it.partition(0).promotion.is_some());
        let promoted = Vec::from_iter(topics.iter().filter(|it| was_promoted(it)).map(|it| it.name.clone()));
        // A rejoin removes them early, and their ACLs would keep following the source.
        if !promoted.is_empty() {
            self.redefine(|it| it.promoted_topics.extend(promoted)).await?;
        }
        self.edit_all(topics.iter().map(|it| MirrorEdit::CancelFailback { topic: it.id }).collect()).await?;
        Ok(!topics.is_empty())
    }

    async fn set(
        &self,
        source: Option<MirrorSource>,
        options: MirrorOptions,
        user: PresentUser,
    ) -> MirrorResult<()> {
        let definition = self.definition()?;
        self.check_options(&options)?;
        self.check_new_owner(&user, &options).await?;
        let source = source.unwrap_or_else(|| definition.source.clone());
        let mut connected = None;
        if source != definition.source || options.copies_acls && !definition.options.copies_acls {
            let client = connected.insert(self.connect_with(&definition, &source).await?);
            if options.copies_acls {
                read_acls(client).await?;
            }
        }
        self.redefine(|it| (it.source, it.options, it.owner) = (source, options, user.alone())).await?;
        match connected {
            Some(client) => self.remember_brokers(&client).await,
            None => Ok(()),
        }
    }

    pub(super) fn check_options(&self, options: &MirrorOptions) -> MirrorResult<()> {
        let brokers = self.image().brokers.iter().count();
        if options.copies_acls && self.services.broker.config.security.authorizer.is_none() {
            Err(MirrorError::NoAuthorizer)
        } else if options.replicas.is_some_and(|factor| factor < 1 || factor as usize > brokers) {
            Err(MirrorError::InvalidReplicas { brokers })
        } else if options.throttle.is_some_and(|rate| rate < MIN_THROTTLE) {
            Err(MirrorError::InvalidThrottle)
        } else {
            options.topics.matcher().and(options.groups.matcher()).map(drop)
        }
    }
}
