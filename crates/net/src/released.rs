//! The items of earlier releases that the product no longer uses. Each one forwards to its successor.

use crate::budget::{Charge, MemoryBudget, MemoryBudgets};

impl Charge {
    #[deprecated = "use `is_empty`"]
    pub fn is_nothing(&self) -> bool {
        self.is_empty()
    }
}

impl MemoryBudget {
    #[deprecated = "use `exhausted`"]
    pub async fn wanted(&self) {
        self.exhausted().await;
    }
}

impl MemoryBudgets {
    #[deprecated = "use `read_ahead`"]
    pub fn ahead(&self) -> &MemoryBudget {
        self.read_ahead()
    }
}
