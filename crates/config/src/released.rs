//! The items of earlier releases that the product no longer uses. Each one forwards to its successor.

use crate::Key;

impl Key {
    #[deprecated = "use `has_effect`"]
    pub fn acted_on(&self) -> bool {
        self.has_effect()
    }
}
