//! `kafka-broker-api-versions.sh`

use super::{ConnectionOptions, ToolOptions};
use crate::terminal::error::CommandError;
use crate::terminal::output::stdout;
use clap::Parser;
use kafka_protocol::messages::ApiKey;
use std::collections::BTreeMap;
use std::io::Write;
use transport::messages::apis::{KNOWN_APIS, known_api};

/// APIs that only nodes use among themselves. A broker that does not list them lacks nothing.
const BETWEEN_NODES: &[ApiKey] = &[
    ApiKey::Vote,
    ApiKey::BeginQuorumEpoch,
    ApiKey::EndQuorumEpoch,
    ApiKey::AlterPartition,
    ApiKey::Envelope,
    ApiKey::FetchSnapshot,
    ApiKey::BrokerRegistration,
    ApiKey::BrokerHeartbeat,
    ApiKey::AllocateProducerIds,
    ApiKey::ControllerRegistration,
    ApiKey::AssignReplicasToDirs,
    ApiKey::UpdateRaftVoter,
];

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-broker-api-versions.sh", about = "Lists the API versions that each broker supports")]
pub(crate) struct VersionsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
}

impl ToolOptions for VersionsOptions {
    const FAILURE: &'static str = "";

    async fn run(self) -> Result<(), CommandError> {
        print_api_versions(self.connection).await
    }
}

pub(super) async fn print_api_versions(connection: ConnectionOptions) -> Result<(), CommandError> {
    let mut cluster = connection.connect().await?;
    let mut out = stdout();
    for broker in cluster.brokers.values().cloned().collect::<Vec<_>>() {
        let versions = cluster.api_versions(broker.id).await?;
        let address = broker.address;
        let rack = broker.rack.unwrap_or_else(|| "null".into());
        writeln!(out, "{address} (id: {} rack: {rack} isFenced: false) -> (", broker.id)?;
        writeln!(out, "\t{}\n)", lines(&versions).join(",\n\t"))?;
    }
    Ok(())
}

/// A line for each API that this program or the broker knows.
fn lines(versions: &BTreeMap<i16, (i16, i16)>) -> Vec<String> {
    let is_between_nodes = |key: &i16| BETWEEN_NODES.iter().any(|api| *api as i16 == *key);
    let known = KNOWN_APIS.iter().map(|api| api.key).filter(|key| !is_between_nodes(key));
    let mut keys: Vec<i16> = known.chain(versions.keys().copied()).collect();
    keys.sort();
    keys.dedup();
    keys.into_iter().map(|key| line(key, versions.get(&key))).collect()
}

/// `versions` are the lowest and the highest that the broker supports.
fn line(key: i16, versions: Option<&(i16, i16)>) -> String {
    let api = known_api(key);
    let name = api.map_or("UNKNOWN", |api| api.name);
    let Some((min, max)) = versions else { return format!("{name}({key}): UNSUPPORTED") };
    let range = if min == max { min.to_string() } else { format!("{min} to {max}") };
    let usable = api.map(|api| api.versions).filter(|own| own.min <= *max && own.max >= *min);
    let usable = usable.map_or_else(|| "NONE".into(), |own| own.max.min(*max).to_string());
    format!("{name}({key}): {range} [usable: {usable}]")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_api_has_its_versions() {
        let versions = [(0, (3, 99)), (10, (0, 0)), (9_999, (0, 1))].into();
        let lines = lines(&versions);
        assert_eq!(lines[0], "Produce(0): 3 to 99 [usable: 13]");
        assert_eq!(lines[1], "Fetch(1): UNSUPPORTED");
        assert!(lines.contains(&"FindCoordinator(10): 0 [usable: 0]".into()), "{lines:?}");
        assert_eq!(lines.last().unwrap(), "UNKNOWN(9999): 0 to 1 [usable: NONE]");
    }
}
