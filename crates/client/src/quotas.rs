//! Quotas of clients.

use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use transport::wire::text;

/// The type of a quota's entity, and its name in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaOwner {
    User,
    ClientId,
    Ip,
}

/// An entity has one name, or both a user and a client id. `None` stands for all names without a quota of their own.
pub type OwnerName = (QuotaOwner, Option<String>);

/// Selects entities by their name of one type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OwnerFilter {
    Any,
    /// As in [`OwnerName`].
    Is(Option<String>),
}

/// An entity with its quotas by key.
#[derive(Clone, Debug, PartialEq)]
pub struct ListedQuotas {
    pub owner: Vec<OwnerName>,
    pub rates: Vec<(String, f64)>,
}

impl QuotaOwner {
    const ALL: [QuotaOwner; 3] = [QuotaOwner::User, QuotaOwner::ClientId, QuotaOwner::Ip];

    pub fn name(self) -> &'static str {
        match self {
            QuotaOwner::User => "user",
            QuotaOwner::ClientId => "client-id",
            QuotaOwner::Ip => "ip",
        }
    }
}

impl ClusterClient {
    /// The quotas of entities with exactly these types, and with names that the filters select.
    pub async fn quotas(
        &mut self,
        owners: &[(QuotaOwner, OwnerFilter)],
    ) -> Result<Vec<ListedQuotas>, ClientError> {
        let components = owners.iter().map(|(owner, name)| component(*owner, name));
        let request =
            DescribeClientQuotasRequest::default().with_components(components.collect()).with_strict(true);
        self.describe_quotas(&request).await
    }

    pub async fn all_quotas(&mut self) -> Result<Vec<ListedQuotas>, ClientError> {
        self.describe_quotas(&DescribeClientQuotasRequest::default().with_strict(false)).await
    }

    async fn describe_quotas(
        &mut self,
        request: &DescribeClientQuotasRequest,
    ) -> Result<Vec<ListedQuotas>, ClientError> {
        let response = self.call(Destination::Any, i16::MAX, request).await?;
        ClientError::check("quotas", response.error_code, response.error_message.as_deref())?;
        let listed = response.entries.unwrap_or_default().into_iter().map(|entry| {
            let owner = entry.entity.iter().filter_map(|part| {
                let owner = QuotaOwner::ALL.into_iter().find(|owner| owner.name() == &*part.entity_type)?;
                Some((owner, part.entity_name.as_ref().map(ToString::to_string)))
            });
            let mut owner: Vec<OwnerName> = owner.collect();
            owner.sort();
            let rates = entry.values.iter().map(|value| (value.key.to_string(), value.value));
            ListedQuotas { owner, rates: rates.collect() }
        });
        Ok(listed.collect())
    }

    pub async fn set_quotas(
        &mut self,
        owner: &[OwnerName],
        rates: &[(String, f64)],
        removed: &[String],
    ) -> Result<(), ClientError> {
        let part = |(owner, name): &OwnerName| {
            let name = name.as_deref().map(text);
            EntityData::default().with_entity_type(text(owner.name())).with_entity_name(name)
        };
        let set = rates.iter().map(|(key, rate)| OpData::default().with_key(text(key)).with_value(*rate));
        let removed = removed.iter().map(|key| OpData::default().with_key(text(key)).with_remove(true));
        let entry = EntryData::default()
            .with_entity(owner.iter().map(part).collect())
            .with_ops(set.chain(removed).collect());
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
        let response = self.call(Destination::Controller, i16::MAX, &request).await?;
        response.entries.iter().try_for_each(|entry| {
            ClientError::check("quotas", entry.error_code, entry.error_message.as_deref())
        })
    }
}

fn component(owner: QuotaOwner, name: &OwnerFilter) -> ComponentData {
    let (kind, name) = match name {
        OwnerFilter::Is(Some(name)) => (0, Some(text(name))),
        OwnerFilter::Is(None) => (1, None),
        OwnerFilter::Any => (2, None),
    };
    ComponentData::default().with_entity_type(text(owner.name())).with_match_type(kind).with_match(name)
}
