//! Quotas of clients in the metadata log.

use common::quota::{QuotaEntity, QuotaKind};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClientQuota {
    pub entity: QuotaEntity,
    pub kind: QuotaKind,
    /// In the unit of the kind. Above 0.
    pub rate: f64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClientQuotaRemoved {
    pub entity: QuotaEntity,
    pub kind: QuotaKind,
}
