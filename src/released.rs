//! The items of earlier releases that the product no longer uses. Each one forwards to its successor.

use crate::api::fetch::session::{FetchSession, PartitionKey};
use crate::api::{Context, ServingNode};
use crate::services::Services;
use crate::services::access::node_security::NodeSecurity;
use crate::services::schemas::SchemaRegistry;
use common::audit::AuditedClient;
use common::types::{Offset, Wall};
use metadata::change::Operation;
use schema::registry::{RegistryRequest, RegistryResponse};
use std::sync::Arc;
use transport::wire::backup::BackupOverview;

impl Services {
    #[deprecated = "use `for_backups().takes_backups`"]
    pub fn takes_backups(&self) -> bool {
        self.for_backups().takes_backups()
    }

    #[deprecated = "use `for_backups().last_complete_backup`"]
    pub fn last_complete_backup(&self) -> Option<Wall> {
        self.for_backups().last_complete_backup()
    }

    #[deprecated = "use `for_backups().backup_overview`"]
    pub fn backup_overview(&self) -> Option<BackupOverview> {
        self.for_backups().backup_overview()
    }
}

impl NodeSecurity {
    #[deprecated = "the node applies changed files by itself"]
    pub fn refresh_trust_stores(&self) {
        self.refresh_files();
    }
}

impl SchemaRegistry {
    #[deprecated = "the registry's listener tells a client's address from that of its proxy"]
    pub async fn serve(
        self: &Arc<Self>,
        request: RegistryRequest,
        client: Arc<AuditedClient>,
    ) -> RegistryResponse {
        self.serve_from(request, &client.address, client.clone()).await
    }
}

impl<N: ServingNode> Context<N> {
    #[deprecated = "use `may_on_any_topic`"]
    pub fn may_write_anywhere(&self) -> bool {
        self.may_on_any_topic(Operation::Write)
    }
}

impl FetchSession {
    #[deprecated = "use `sent_high_watermark`"]
    pub fn known_watermark(&self, key: &PartitionKey) -> Option<Offset> {
        self.sent_high_watermark(key)
    }
}
