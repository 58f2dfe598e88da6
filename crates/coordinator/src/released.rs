//! The items of earlier releases that the product no longer uses. Each one forwards to its successor.

use crate::group::command::GroupSummary;
use crate::group::groups::GroupCoordinator;
use crate::group::machine::GroupMachine;
use common::types::ErrorCode;

impl GroupCoordinator {
    #[deprecated = "use `summaries_where`"]
    pub async fn summaries(&self) -> Result<Vec<GroupSummary>, ErrorCode> {
        self.summaries_where(|_| true).await
    }
}

impl GroupMachine {
    #[deprecated = "use `GroupCoordinator::summaries_where`"]
    pub fn summaries(&self) -> Vec<GroupSummary> {
        self.summaries_where(|_| true)
    }
}
