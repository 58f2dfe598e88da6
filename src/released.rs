//! The items of earlier releases that the product no longer uses. Each one forwards to its successor.

use crate::services::Services;
use common::types::Wall;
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
