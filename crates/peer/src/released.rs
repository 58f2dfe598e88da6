//! The items of earlier releases that the product no longer uses. Each one forwards to its successor.

use crate::HeartbeatSender;

impl HeartbeatSender {
    #[deprecated = "use `first_accepted`"]
    pub async fn introduced(self) -> HeartbeatSender {
        self.first_accepted().await
    }
}
