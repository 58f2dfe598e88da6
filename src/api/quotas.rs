//! DescribeClientQuotas and AlterClientQuotas (KIP-546).

use super::authorizer::Resource;
use super::context::Context;
use super::reply::message;
use super::{Api, ApiReply, Handled};
use common::quota::{EntityName, QuotaEntity, QuotaKind};
use common::types::ErrorCode;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::ValueData;
use kafka_protocol::messages::*;
use metadata::change::Operation;
use metadata::controller::{AlterClientQuotas, ApiError, QuotaChange};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use tokio::net::lookup_host;
use transport::wire::text;

/// For one request, because each can take seconds. Further hosts count as unknown.
const MAX_LOOKUPS: usize = 100;
/// The types of entities in requests.
const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";

/// An entity as requests have it: its names by type.
type NamesByType<'a> = BTreeMap<&'a str, &'a EntityName>;

/// Selects entities that have a type, or a certain name of this type.
#[derive(Clone, Debug, PartialEq, Eq)]
enum NameFilter {
    Is(EntityName),
    Any,
}

/// The addresses of hosts. Quotas apply to addresses, and Kafka's tools also accept names.
#[derive(Debug, Default)]
struct HostAddresses(BTreeMap<String, IpAddr>);

impl HostAddresses {
    /// Resolves the names of entities of the type `ip`. Skips addresses and unknown hosts.
    async fn resolve(entities: impl Iterator<Item = (&str, Option<&str>)>) -> HostAddresses {
        let names = entities.filter(|(kind, _)| *kind == IP).filter_map(|(_, name)| name);
        let is_host = |name: &&str| !name.is_empty() && name.parse::<IpAddr>().is_err();
        let hosts: BTreeSet<&str> = names.filter(is_host).collect();
        let mut known = HostAddresses::default();
        for host in hosts.into_iter().take(MAX_LOOKUPS) {
            let found = lookup_host((host, 0)).await;
            let found: Vec<IpAddr> = found.into_iter().flatten().map(|address| address.ip()).collect();
            // Java prefers IPv4.
            let preferred = found.iter().find(|address| address.is_ipv4()).or(found.first());
            known.0.extend(preferred.map(|address| (host.to_owned(), *address)));
        }
        known
    }

    fn find(&self, host: &str) -> Option<IpAddr> {
        let address = host.parse().ok().or_else(|| self.0.get(host).copied());
        address.map(|address| address.to_canonical())
    }
}

fn invalid(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, why)
}

fn names(entity: &QuotaEntity) -> NamesByType<'_> {
    match entity {
        QuotaEntity::Ip(name) => [(IP, name)].into(),
        QuotaEntity::Client { user, client_id } => {
            let named = [(USER, user), (CLIENT_ID, client_id)];
            named.into_iter().filter_map(|(kind, name)| Some((kind, name.as_ref()?))).collect()
        }
    }
}

impl Api for DescribeClientQuotasRequest {
    async fn handle(self, cx: Context) -> Handled<DescribeClientQuotasResponse> {
        cx.authorize(Operation::DescribeConfigs, Resource::Cluster)?;
        let response = DescribeClientQuotasResponse::default().with_error_message(None);
        let named = self.components.iter().map(|part| (&*part.entity_type, part._match.as_deref()));
        let hosts = HostAddresses::resolve(named).await;
        let filters = match filters(&self.components, &hosts) {
            Ok(filters) => filters,
            Err(refusal) => {
                let response = response.with_error_code(refusal.code.code()).with_entries(None);
                return Ok(ApiReply::Now(response.with_error_message(message(refusal.message))));
            }
        };
        let image = cx.image();
        let found = image.quotas.iter().filter(|(entity, _)| is_selected(entity, &filters, self.strict));
        let entries = found.map(|(entity, quotas)| described(entity, quotas)).collect();
        Ok(ApiReply::Now(response.with_entries(Some(entries))))
    }

    fn refuse(code: ErrorCode) -> DescribeClientQuotasResponse {
        let response = DescribeClientQuotasResponse::default().with_error_code(code.code());
        response.with_error_message(message(code.to_string())).with_entries(None)
    }
}

/// With `is_strict`, an entity may have no other types than those of the filters.
fn is_selected(entity: &QuotaEntity, filters: &BTreeMap<String, NameFilter>, is_strict: bool) -> bool {
    let names = names(entity);
    let fits = |(kind, filter): (&String, &NameFilter)| match (names.get(&**kind), filter) {
        (Some(name), NameFilter::Is(wanted)) => *name == wanted,
        (name, _) => name.is_some(),
    };
    filters.iter().all(fits) && (!is_strict || names.len() == filters.len())
}

fn described(
    entity: &QuotaEntity,
    quotas: &BTreeMap<QuotaKind, f64>,
) -> describe_client_quotas_response::EntryData {
    let value =
        |(kind, rate): (&QuotaKind, &f64)| ValueData::default().with_key(text(kind.name())).with_value(*rate);
    describe_client_quotas_response::EntryData::default()
        .with_entity(names(entity).into_iter().map(|(kind, name)| described_part(kind, name)).collect())
        .with_values(quotas.iter().map(value).collect())
}

fn described_part(kind: &str, name: &EntityName) -> describe_client_quotas_response::EntityData {
    let name = match name {
        EntityName::Default => None,
        EntityName::Named(name) => Some(text(name)),
    };
    describe_client_quotas_response::EntityData::default().with_entity_type(text(kind)).with_entity_name(name)
}

fn filters(
    components: &[ComponentData],
    hosts: &HostAddresses,
) -> Result<BTreeMap<String, NameFilter>, ApiError> {
    let mut filters = BTreeMap::new();
    for ComponentData { entity_type, match_type, _match, .. } in components {
        if ![USER, CLIENT_ID, IP].contains(&&**entity_type) {
            let why = format!("{entity_type:?} is not a valid entity type: expected user, client-id or ip.");
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, why));
        }
        let filter = match (match_type, _match) {
            (0, Some(name)) => {
                let address = hosts.find(name).filter(|_| **entity_type == *IP);
                NameFilter::Is(EntityName::Named(address.map_or(name.to_string(), |ip| ip.to_string())))
            }
            (1, None) => NameFilter::Is(EntityName::Default),
            (2, None) => NameFilter::Any,
            _ => {
                return Err(invalid(format!(
                    "The match type for {entity_type} is inconsistent with the entity name."
                )));
            }
        };
        if filters.insert(entity_type.to_string(), filter).is_some() {
            return Err(invalid(format!("The filter specifies {entity_type} twice.")));
        }
    }
    if filters.contains_key(IP) && filters.len() > 1 {
        return Err(invalid("An ip entity cannot be combined with user or client-id."));
    }
    Ok(filters)
}

impl Api for AlterClientQuotasRequest {
    async fn handle(self, cx: Context) -> Handled<AlterClientQuotasResponse> {
        let authorized = cx.authorize(Operation::AlterConfigs, Resource::Cluster).map(drop);
        let entities = self.entries.iter().filter(|_| authorized.is_ok()).flat_map(|entry| &entry.entity);
        let named = entities.map(|part| (&*part.entity_type, part.entity_name.as_deref()));
        let hosts = HostAddresses::resolve(named).await;
        let mut outcomes: Vec<Result<Vec<QuotaChange>, ApiError>> = self
            .entries
            .iter()
            .map(|entry| authorized.map_err(ApiError::from).and_then(|()| changes(entry, &hosts)))
            .collect();
        let accepted: Vec<QuotaChange> = outcomes.iter().flatten().flatten().cloned().collect();
        if !accepted.is_empty() && !self.validate_only {
            let submitted = cx.node.metadata.submit(AlterClientQuotas { changes: accepted }).await;
            if let Err(code) = submitted {
                let accepted = outcomes.iter_mut().filter(|outcome| outcome.is_ok());
                accepted.for_each(|outcome| *outcome = Err(code.into()));
            }
        }
        let results = self.entries.into_iter().zip(outcomes);
        let results = results.map(|(entry, outcome)| altered(entry, outcome.map(drop))).collect();
        Ok(ApiReply::Now(AlterClientQuotasResponse::default().with_entries(results)))
    }
}

fn altered(entry: EntryData, outcome: Result<(), ApiError>) -> alter_client_quotas_response::EntryData {
    let part = |part: EntityData| {
        alter_client_quotas_response::EntityData::default()
            .with_entity_type(part.entity_type)
            .with_entity_name(part.entity_name)
    };
    let result = alter_client_quotas_response::EntryData::default()
        .with_error_message(None)
        .with_entity(entry.entity.into_iter().map(part).collect());
    match outcome {
        Ok(()) => result,
        Err(refusal) => {
            result.with_error_code(refusal.code.code()).with_error_message(message(refusal.message))
        }
    }
}

/// The changes of one entity. They take effect together.
fn changes(entry: &EntryData, hosts: &HostAddresses) -> Result<Vec<QuotaChange>, ApiError> {
    let entity = entity(&entry.entity, hosts)?;
    let mut changes: Vec<QuotaChange> = Vec::with_capacity(entry.ops.len());
    for operation in &entry.ops {
        let change = change(&entity, operation)?;
        if changes.iter().any(|known| known.kind == change.kind) {
            return Err(invalid(format!("{} is altered more than once.", operation.key)));
        }
        changes.push(change);
    }
    Ok(changes)
}

fn entity(parts: &[EntityData], hosts: &HostAddresses) -> Result<QuotaEntity, ApiError> {
    let mut named = BTreeMap::new();
    for EntityData { entity_type, entity_name, .. } in parts {
        let name = match entity_name {
            None => EntityName::Default,
            Some(name) if name.is_empty() => {
                return Err(invalid(format!("The {entity_type} name is empty.")));
            }
            Some(name) => EntityName::Named(name.to_string()),
        };
        if named.insert(&**entity_type, name).is_some() {
            return Err(invalid(format!("The entity specifies {entity_type} twice.")));
        }
    }
    let user = named.remove(USER);
    let client_id = named.remove(CLIENT_ID);
    let ip = named.remove(IP);
    if let Some((other, _)) = named.first_key_value() {
        let why = format!("{other:?} is not a valid entity type: expected user, client-id or ip.");
        return Err(invalid(why));
    }
    match (user, client_id, ip) {
        (None, None, None) => Err(invalid("The entity has no name.")),
        (None, None, Some(EntityName::Default)) => Ok(QuotaEntity::Ip(EntityName::Default)),
        (None, None, Some(EntityName::Named(host))) => match hosts.find(&host) {
            Some(ip) => Ok(QuotaEntity::Ip(EntityName::Named(ip.to_string()))),
            None => Err(invalid(format!("{host:?} is neither an IP address nor a resolvable host."))),
        },
        (user, client_id, None) => Ok(QuotaEntity::Client { user, client_id }),
        _ => Err(invalid("An ip entity cannot be combined with user or client-id.")),
    }
}

fn change(entity: &QuotaEntity, operation: &OpData) -> Result<QuotaChange, ApiError> {
    let OpData { key, value, remove, .. } = operation;
    let kind = QuotaKind::by_name(key).filter(|kind| entity.has(*kind));
    let kind = kind.ok_or_else(|| invalid(format!("{key:?} is not a valid quota for this entity type.")))?;
    let is_valid = value.is_finite() && *value > 0.0;
    if !remove && !is_valid {
        return Err(invalid(format!("{key} must be greater than 0, but is {value}.")));
    }
    if !remove && kind.is_whole() && value.fract() != 0.0 {
        return Err(invalid(format!("{key} must be an integer, but is {value}.")));
    }
    Ok(QuotaChange { entity: entity.clone(), kind, rate: (!remove).then_some(*value) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(entity: &str) -> Vec<EntityData> {
        let part = |part: &str| {
            let (kind, name) = part.split_once('=').unwrap();
            let name = Some(name).filter(|name| *name != "*").map(text);
            EntityData::default().with_entity_type(text(kind)).with_entity_name(name)
        };
        entity.split_whitespace().map(part).collect()
    }

    #[test]
    fn an_entity_is_a_user_a_client_id_both_or_an_address() {
        for valid in ["user=a", "user=*", "client-id=a", "user=a client-id=*", "ip=::ffff:10.0.0.1", "ip=*"] {
            assert!(entity(&parts(valid), &HostAddresses::default()).is_ok(), "{valid}");
        }
        for wrong in ["", "user=", "user=a user=b", "ip=a", "ip=* user=a", "topic=a"] {
            let refusal = entity(&parts(wrong), &HostAddresses::default()).unwrap_err();
            assert_eq!(refusal.code, ErrorCode::InvalidRequest, "{wrong}");
        }
    }

    #[tokio::test]
    async fn a_host_stands_for_its_address() {
        let named = [("ip", Some("localhost")), ("ip", Some("10.0.0.1")), ("user", Some("broker"))];
        let hosts = HostAddresses::resolve(named.into_iter()).await;
        assert_eq!(hosts.0.keys().collect::<Vec<_>>(), ["localhost"]);
        assert!(hosts.find("localhost").is_some_and(|address| address.is_loopback()));
        let local = EntityName::Named(hosts.find("localhost").unwrap().to_string());
        assert_eq!(entity(&parts("ip=localhost"), &hosts).unwrap(), QuotaEntity::Ip(local.clone()));
        let filter =
            ComponentData::default().with_entity_type(text("ip")).with_match(Some(text("localhost")));
        assert_eq!(filters(&[filter], &hosts).unwrap()["ip"], NameFilter::Is(local));
    }

    #[test]
    fn a_quota_fits_its_entity_and_is_above_zero() {
        let cases = [
            ("user=a", "producer_byte_rate", 1.0, true),
            ("user=a", "producer_byte_rate", 1.5, false),
            ("user=a", "producer_byte_rate", 0.0, false),
            ("user=a", "request_percentage", 0.5, true),
            ("user=a", "request_percentage", f64::NAN, false),
            ("user=a", "connection_creation_rate", 1.0, false),
            ("ip=10.0.0.1", "connection_creation_rate", 1.0, true),
            ("ip=10.0.0.1", "controller_mutation_rate", 1.0, false),
            ("user=a", "retention.ms", 1.0, false),
        ];
        for (of, key, value, is_valid) in cases {
            let operation = OpData::default().with_key(text(key)).with_value(value);
            let entry = EntryData::default().with_entity(parts(of)).with_ops(vec![operation.clone()]);
            let hosts = HostAddresses::default();
            assert_eq!(changes(&entry, &hosts).is_ok(), is_valid, "{of} {key}={value}");
            assert!(changes(&entry.with_ops(vec![operation.clone(), operation]), &hosts).is_err());
        }
    }
}
