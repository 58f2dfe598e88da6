//! Delegation tokens by id.

use crate::change::DelegationToken;
use rpds::RedBlackTreeMapSync;
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct TokensImage(pub(super) RedBlackTreeMapSync<String, Arc<DelegationToken>>);

impl TokensImage {
    pub fn get(&self, id: &str) -> Option<&DelegationToken> {
        self.0.get(id).map(|token| &**token)
    }

    pub fn iter(&self) -> impl Iterator<Item = &DelegationToken> {
        self.0.values().map(|token| &**token)
    }

    pub(super) fn set(&mut self, token: &DelegationToken) {
        self.0.insert_mut(token.id.clone(), Arc::new(token.clone()));
    }

    pub(super) fn remove(&mut self, id: &str) {
        self.0.remove_mut(id);
    }
}
