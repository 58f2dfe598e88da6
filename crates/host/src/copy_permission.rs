//! The permission to copy records: to the target of a schedule topic, or to a dead-letter topic.
//!
//! The broker copies on behalf of the principal that configured the copy, with the permissions that it has now.

use crate::{LocalBroker, acls};
use config::SCHEDULE_TARGET;
use metadata::MetadataImage;
use metadata::change::{AclResourceType, Operation};
use metadata::image::{AclRequester, ConfigResource};
use metadata::principals::{self, ConfigRequester, DEAD_LETTER_TOPIC};

/// The setting that causes a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopySetting<'a> {
    Schedule,
    DeadLetters { group: &'a str },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CopyDenied {
    #[error("{principal}, who configured it, has no {operation:?} permission on topic {topic}")]
    Forbidden { principal: String, host: String, operation: Operation, topic: String, key: &'static str },
    #[error("a mirror has copied {key} without the principal that configured it")]
    UnknownPrincipal { key: &'static str },
}

impl CopyDenied {
    pub fn remedy(&self) -> String {
        match self {
            CopyDenied::Forbidden { principal, host, key, .. } => format!(
                "grant the permission to {principal} from host {host}, or set {key} again as an authorized user"
            ),
            CopyDenied::UnknownPrincipal { key } => {
                format!("check {key}, and set it again as an authorized user")
            }
        }
    }
}

impl LocalBroker {
    /// Checks that records may be copied now. `target` must come from `image`, which has the principal that chose it.
    pub fn authorize_copy(
        &self,
        image: &MetadataImage,
        setting: CopySetting<'_>,
        source: &str,
        target: &str,
    ) -> Result<(), CopyDenied> {
        if self.config.security.authorizer.is_none() {
            return Ok(());
        }
        let (resource, key) = match setting {
            CopySetting::Schedule => (ConfigResource::topic(source), SCHEDULE_TARGET),
            CopySetting::DeadLetters { group } => (ConfigResource::group(group), DEAD_LETTER_TOPIC),
        };
        let Some(values) = image.configs.of(&resource) else { return Ok(()) };
        if principals::is_unknown(values) {
            return Err(CopyDenied::UnknownPrincipal { key });
        }
        for ConfigRequester { principal, host } in principals::stored(values) {
            for (operation, topic) in [(Operation::Read, source), (Operation::Write, target)] {
                let requester = AclRequester { principal: &principal, host: &host, operation };
                if acls::refusal(&self.config, image, requester, AclResourceType::Topic, topic).is_some() {
                    return Err(CopyDenied::Forbidden {
                        principal,
                        host,
                        operation,
                        topic: topic.to_owned(),
                        key,
                    });
                }
            }
        }
        Ok(())
    }
}
