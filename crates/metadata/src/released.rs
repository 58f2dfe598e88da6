//! The items of earlier releases that the product no longer uses. Each one forwards to its successor.

use crate::MetadataImage;
use crate::broker_sessions::BrokerSessions;
use common::types::Mono;

impl BrokerSessions {
    #[deprecated = "use `update`"]
    pub fn see(&mut self, image: &MetadataImage, now: Mono) {
        self.update(image, now);
    }
}
