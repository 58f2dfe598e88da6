//! Client quotas.

use client::QuotaOwner;

/// The types of owners that can have quotas.
pub(crate) const OWNERS: &[&[QuotaOwner]] = &[
    &[QuotaOwner::User],
    &[QuotaOwner::User, QuotaOwner::ClientId],
    &[QuotaOwner::ClientId],
    &[QuotaOwner::Ip],
];
