//! Creates, renews and expires delegation tokens (KIP-48). Each command also removes the tokens that have expired.

use super::{Command, Decision, Inputs};
use crate::MetadataImage;
use crate::change::{Change, DelegationToken, DelegationTokenRemoved};
use common::types::{ErrorCode, Wall};
use serde::{Deserialize, Serialize};
use storage::kafka_uuid;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateDelegationToken {
    pub owner: String,
    pub requester: String,
    pub renewers: Vec<String>,
    /// The time until the token must be renewed.
    pub lifetime_ms: i64,
    /// The time with all renewals.
    pub max_lifetime_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SetTokenExpiry {
    pub id: String,
    /// `None` ends the token at once.
    pub lifetime_ms: Option<i64>,
}

impl Command for CreateDelegationToken {
    type Answer = DelegationToken;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<DelegationToken> {
        let now = inputs.now.wall;
        let mut changes = expired(image, inputs.expiry_time);
        let max_time = now.unix_ms().saturating_add(self.max_lifetime_ms);
        let token = DelegationToken {
            id: kafka_uuid::encode((inputs.fresh_id)()),
            owner: self.owner.clone(),
            requester: self.requester.clone(),
            renewers: self.renewers.clone(),
            issued_at: now.unix_ms(),
            expires_at: max_time.min(now.unix_ms().saturating_add(self.lifetime_ms)),
            max_time,
        };
        changes.push(Change::DelegationTokenSet(token.clone()));
        Ok((changes, token))
    }
}

impl Command for SetTokenExpiry {
    /// The new time of expiry.
    type Answer = i64;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<i64> {
        let now = inputs.now.wall;
        let mut changes = expired(image, inputs.expiry_time);
        let token = image.tokens.get(&self.id).ok_or(ErrorCode::DelegationTokenNotFound)?;
        if token.is_expired(now) {
            return Err(ErrorCode::DelegationTokenExpired);
        }
        let Some(lifetime_ms) = self.lifetime_ms else {
            changes.push(removed(token));
            return Ok((changes, now.unix_ms()));
        };
        let expires_at = token.max_time.min(now.unix_ms().saturating_add(lifetime_ms));
        changes.push(Change::DelegationTokenSet(DelegationToken { expires_at, ..token.clone() }));
        Ok((changes, expires_at))
    }
}

/// Removes expired tokens.
fn expired(image: &MetadataImage, now: Wall) -> Vec<Change> {
    image.tokens.iter().filter(|token| token.is_expired(now)).map(removed).collect()
}

fn removed(token: &DelegationToken) -> Change {
    Change::DelegationTokenRemoved(DelegationTokenRemoved { id: token.id.clone() })
}
