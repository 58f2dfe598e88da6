//! The items of earlier releases that the product no longer uses. Each one forwards to its successor.

use crate::{Quorum, QuorumSettings, VotersError};
use std::time::Duration;

impl Quorum {
    #[deprecated = "use `remove_learner`"]
    pub async fn forget_learner(&self, id: u64) -> Result<(), VotersError> {
        self.remove_learner(id).await
    }

    #[deprecated = "use `replace_leader`"]
    pub async fn overrule(&self, term: u64) {
        self.replace_leader(term).await;
    }

    #[deprecated = "use `transfer_leadership`"]
    pub async fn transfer(&self, to: u64) {
        self.transfer_leadership(to).await;
    }
}

impl QuorumSettings {
    #[deprecated = "use `election_timeout`"]
    pub fn silence(&self) -> Duration {
        self.election_timeout()
    }
}
