//! Changes of client quotas.

use super::{Command, Decision, Inputs};
use crate::MetadataImage;
use crate::change::{Change, ClientQuota, ClientQuotaRemoved};
use common::quota::{QuotaEntity, QuotaKind};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AlterClientQuotas {
    pub changes: Vec<QuotaChange>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QuotaChange {
    pub entity: QuotaEntity,
    pub kind: QuotaKind,
    /// `None` removes the quota.
    pub rate: Option<f64>,
}

impl Command for AlterClientQuotas {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, _inputs: &mut Inputs<'_>) -> Decision<()> {
        Ok((self.changes.iter().filter_map(|requested| change(requested, image)).collect(), ()))
    }
}

/// `None` if the quota is already as requested.
fn change(requested: &QuotaChange, image: &MetadataImage) -> Option<Change> {
    let QuotaChange { entity, kind, rate } = requested;
    let known = image.quotas.get(entity, *kind);
    let entity = entity.clone();
    let kind = *kind;
    match rate {
        Some(rate) if known == Some(*rate) => None,
        Some(rate) => Some(Change::ClientQuotaSet(ClientQuota { entity, kind, rate: *rate })),
        None => known.map(|_| Change::ClientQuotaRemoved(ClientQuotaRemoved { entity, kind })),
    }
}
