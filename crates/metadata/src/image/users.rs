//! The users who can log in by SCRAM.

use crate::change::{ScramUser, ScramUserRemoved};
use rpds::RedBlackTreeMapSync;
use std::collections::BTreeMap;
use std::sync::Arc;
use transport::sasl::{ScramCredential, ScramHash};

/// Credentials by user and mechanism.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UsersImage(pub(super) RedBlackTreeMapSync<String, Arc<BTreeMap<ScramHash, ScramCredential>>>);

impl UsersImage {
    pub fn credential(&self, name: &str, hash: ScramHash) -> Option<&ScramCredential> {
        self.0.get(name)?.get(&hash)
    }

    /// All credentials of a user. `None` if there are none.
    pub fn of(&self, name: &str) -> Option<&BTreeMap<ScramHash, ScramCredential>> {
        self.0.get(name).map(|credentials| &**credentials)
    }

    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    pub fn iter(&self) -> impl Iterator<Item = ScramUser> + '_ {
        self.0.iter().flat_map(|(name, credentials)| {
            credentials.iter().map(move |(hash, credential)| ScramUser {
                name: name.clone(),
                hash: *hash,
                credential: credential.clone(),
            })
        })
    }

    pub(super) fn set(&mut self, user: &ScramUser) {
        let mut credentials = self.0.get(&user.name).map_or_else(BTreeMap::new, |known| (**known).clone());
        credentials.insert(user.hash, user.credential.clone());
        self.0.insert_mut(user.name.clone(), Arc::new(credentials));
    }

    pub(super) fn remove(&mut self, user: &ScramUserRemoved) {
        let Some(known) = self.0.get(&user.name) else { return };
        let mut credentials = (**known).clone();
        credentials.remove(&user.hash);
        if credentials.is_empty() {
            _ = self.0.remove_mut(&user.name)
        } else {
            self.0.insert_mut(user.name.clone(), Arc::new(credentials))
        }
    }
}
