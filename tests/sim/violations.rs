//! Violations after which a scenario can continue, so that a failing seed reports all of them.

use std::collections::BTreeSet;

#[derive(Default)]
pub struct Violations(BTreeSet<String>);

impl Violations {
    /// Prints each new one at once, because a later step may panic.
    pub fn extend(&mut self, found: impl IntoIterator<Item = String>) {
        for violation in found {
            if self.0.insert(violation.clone()) {
                eprintln!("violation: {violation}\n");
            }
        }
    }

    pub fn require(&mut self, holds: bool, violation: impl FnOnce() -> String) {
        self.extend((!holds).then(violation));
    }

    pub fn assert_none(&self) {
        assert!(self.0.is_empty(), "{} violations, which are listed above", self.0.len());
    }
}
