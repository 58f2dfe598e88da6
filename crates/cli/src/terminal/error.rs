//! The errors of commands, and their exit codes.

use super::output::{visible, visible_message};
use client::{ClientError, QueuePlanError};
use common::types::ErrorCode;
use schema::registry::RegistryError;
use std::io;
use thiserror::Error;

#[derive(Debug, Error)]
pub enum CommandError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{}", visible(&.0.message))]
    Registry(#[from] RegistryError),
    #[error("{0}")]
    Usage(String),
    #[error("{0}")]
    NotFound(String),
    #[error("{0}")]
    Refused(String),
    /// A page of the console shows the plan of a change, which has not begun.
    #[error("nothing was changed: the plan was not confirmed")]
    Unconfirmed,
    /// The command has printed the errors among its results.
    #[error("the errors reported on standard output")]
    Reported,
    #[error("interrupted")]
    Interrupted,
    /// A part of the work may be done.
    #[error("{cause}; {advice}")]
    Incomplete { cause: Box<CommandError>, advice: String },
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<QueuePlanError> for CommandError {
    fn from(error: QueuePlanError) -> CommandError {
        match error {
            QueuePlanError::Client(error) => error.into(),
            QueuePlanError::Usage(why) => CommandError::Usage(why),
            QueuePlanError::Refused(why) => CommandError::Refused(why),
        }
    }
}

impl CommandError {
    /// For the console: the first paragraph, without the usage and the advice to try `--help`.
    pub(crate) fn from_parser(error: clap::Error) -> CommandError {
        let text = error.to_string();
        CommandError::Usage(
            text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ").into(),
        )
    }

    /// Adds what was done, or how to continue.
    pub(crate) fn with_advice(self, advice: String) -> CommandError {
        CommandError::Incomplete { cause: Box::new(self), advice }
    }

    /// 1 failure, 2 wrong usage, 3 not found, 4 not reachable, 5 not allowed.
    pub fn exit_code(&self) -> u8 {
        match self {
            CommandError::Incomplete { cause, .. } => cause.exit_code(),
            CommandError::Registry(error) => match error.status() {
                404 => 3,
                500.. => 4,
                401 | 403 => 5,
                _ => 1,
            },
            CommandError::Usage(_) => 2,
            CommandError::NotFound(_) => 3,
            CommandError::Refused(_)
            | CommandError::Unconfirmed
            | CommandError::Reported
            | CommandError::Interrupted
            | CommandError::Io(_) => 1,
            CommandError::Client(error) if error.is_outage() => 4,
            CommandError::Client(ClientError::Login { .. }) => 5,
            CommandError::Client(error) => match error.code() {
                Some(
                    ErrorCode::UnknownTopicOrPartition
                    | ErrorCode::UnknownTopicId
                    | ErrorCode::ResourceNotFound
                    | ErrorCode::GroupIdNotFound,
                ) => 3,
                Some(
                    ErrorCode::TopicAuthorizationFailed
                    | ErrorCode::GroupAuthorizationFailed
                    | ErrorCode::ClusterAuthorizationFailed,
                ) => 5,
                _ => 1,
            },
        }
    }

    /// Whether a cluster without a quorum causes such errors.
    pub fn may_be_outage(&self) -> bool {
        use ErrorCode::{NotController, NotEnoughReplicas, NotEnoughReplicasAfterAppend, RequestTimedOut};
        match self {
            CommandError::Incomplete { cause, .. } => cause.may_be_outage(),
            CommandError::Registry(error) => error.status() >= 500,
            CommandError::Client(error) => {
                let stalls =
                    [NotController, NotEnoughReplicas, NotEnoughReplicasAfterAppend, RequestTimedOut];
                error.is_outage()
                    || error.is_transient()
                    || error.code().is_some_and(|it| stalls.contains(&it))
            }
            _ => false,
        }
    }

    /// The text for a terminal. A usage error keeps all its lines: it quotes only the user's own words.
    pub fn message(&self) -> String {
        let text = self.to_string();
        if matches!(self, CommandError::Usage(_)) {
            return Vec::from_iter(text.split('\n').map(visible)).join("\n");
        }
        visible_message(&text)
    }

    /// A schema registry has answered, and would give the same answer again.
    pub(crate) fn is_registry_refusal(&self) -> bool {
        match self {
            CommandError::Incomplete { cause, .. } => cause.is_registry_refusal(),
            CommandError::Registry(error) => error.status() < 500,
            _ => false,
        }
    }

    /// The reader of the output has seen enough.
    pub(crate) fn is_closed_pipe(&self) -> bool {
        matches!(self, CommandError::Io(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }
}
