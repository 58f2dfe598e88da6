//! The items of earlier releases that the product no longer uses. Each one forwards to its successor.

use crate::group::command::{GroupSummary, JoinGroup};
use crate::group::groups::GroupCoordinator;
use crate::group::machine::GroupMachine;
use crate::machine::CoordinatorMachine;
use crate::runtime::CoordinatorRuntime;
use common::types::ErrorCode;
use std::time::Duration;

impl<M: CoordinatorMachine> CoordinatorRuntime<M> {
    #[deprecated = "use `wait_until_loaded`"]
    pub async fn settled(&self, partition: i32, timeout: Duration) {
        self.wait_until_loaded(partition, timeout).await;
    }
}

impl GroupCoordinator {
    #[deprecated = "use `wait_until_loaded`"]
    pub async fn settled(&self, group: &str, timeout: Duration) {
        self.wait_until_loaded(group, timeout).await;
    }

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

impl JoinGroup {
    #[deprecated = "use `heap_size`"]
    pub fn weight(&self) -> usize {
        self.heap_size()
    }
}
