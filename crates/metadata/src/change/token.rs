//! Delegation tokens in the metadata log (KIP-48). The log has no passwords: nodes derive them from the ids.

use common::types::Wall;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DelegationToken {
    pub id: String,
    /// Principals, as `User:name`. Clients with the token act as its owner.
    pub owner: String,
    pub requester: String,
    pub renewers: Vec<String>,
    /// Milliseconds since 1970, like the other times.
    pub issued_at: i64,
    pub expires_at: i64,
    /// No renewal leads beyond this time.
    pub max_time: i64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DelegationTokenRemoved {
    pub id: String,
}

impl DelegationToken {
    pub fn is_expired(&self, now: Wall) -> bool {
        self.expires_at <= now.unix_ms()
    }

    /// Whether a principal may renew and expire the token.
    pub fn is_managed_by(&self, principal: &str) -> bool {
        self.owner == principal || self.renewers.iter().any(|renewer| renewer == principal)
    }

    /// The principals that may see the token. That includes the one that created it for another.
    pub fn viewers(&self) -> impl Iterator<Item = &String> {
        [&self.owner, &self.requester].into_iter().chain(&self.renewers)
    }

    pub fn is_visible_to(&self, principal: &str) -> bool {
        self.viewers().any(|viewer| viewer == principal)
    }
}
