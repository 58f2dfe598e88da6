//! `drave quota`

use crate::operations::acls::warn_of_user_name;
use crate::operations::quotas::OWNERS;
use crate::operations::target::ClusterArgs;
use crate::terminal::arguments::assignment;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use crate::terminal::setting::{EXPECTED_SIZE, parse_size};
use clap::{ArgGroup, Args, Subcommand};
use client::{ClientError, ClusterClient, ListedQuotas, OwnerFilter, OwnerName, QuotaOwner};
use serde_json::Value;

/// Stands for all names without a quota of their own.
const ALL: &str = "*";

#[derive(Clone, Debug, Args)]
pub struct QuotaArgs {
    #[command(subcommand)]
    action: QuotaAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum QuotaAction {
    /// Lists the client quotas
    List,
    /// Sets quotas for a user, a client id, a combination of both, or an IP address
    #[command(group(ArgGroup::new("change").required(true).multiple(true)))]
    Set {
        #[command(flatten)]
        owner: LimitedClients,
        /// producer_byte_rate=10MB, consumer_byte_rate, request_percentage or controller_mutation_rate; for an IP
        /// address, connection_creation_rate
        #[arg(value_name = "quota=limit", value_parser = rate, group = "change")]
        rates: Vec<(String, f64)>,
        /// Removes a quota; may be repeated
        #[arg(long, value_name = "quota", group = "change")]
        reset: Vec<String>,
    },
}

// The owner of a quota. A doc comment would replace the description of the command.
#[derive(Clone, Debug, Args)]
#[group(required = true, multiple = true)]
struct LimitedClients {
    /// User name, or * for the default user quota
    #[arg(long, value_name = "name")]
    user: Option<String>,
    /// The application's client.id, or * for the default client quota
    #[arg(long, value_name = "id")]
    client: Option<String>,
    /// Client IP address, or * for the default IP quota
    #[arg(long, value_name = "address", conflicts_with_all = ["user", "client"])]
    ip: Option<String>,
}

/// Parses `quota=limit`. The error is a message.
fn rate(text: &str) -> Result<(String, f64), String> {
    let (key, limit) = assignment(text)?;
    let size = parse_size(&limit).filter(|_| key.ends_with("_byte_rate")).map(|bytes| bytes as f64);
    let limit = size.or_else(|| limit.parse().ok());
    let expected = if key.ends_with("_byte_rate") { EXPECTED_SIZE } else { "expected a number" };
    limit.map(|limit| (key, limit)).ok_or_else(|| expected.into())
}

impl QuotaArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let mut cluster = self.cluster.connect().await?;
        let mut screen = Screen::Terminal(self.cluster.output);
        self.perform(&mut cluster, &mut screen).await
    }

    pub(crate) async fn perform(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        match self.action {
            QuotaAction::List => Ok(screen.show(list(cluster).await?)?),
            QuotaAction::Set { owner, rates, reset } => {
                warn_of_user_name(screen, owner.user.as_deref().unwrap_or_default())?;
                let owner = owner.names();
                if screen.wants_plan() {
                    screen.show(plan(cluster, &owner, &rates, &reset).await?)?;
                }
                screen.announce("Change these quotas?")?;
                Ok(cluster.set_quotas(&owner, &rates, &reset).await?)
            }
        }
    }
}

impl LimitedClients {
    fn names(self) -> Vec<OwnerName> {
        let parts =
            [(QuotaOwner::User, self.user), (QuotaOwner::ClientId, self.client), (QuotaOwner::Ip, self.ip)];
        let named = parts.into_iter().filter_map(|(owner, name)| Some((owner, name?)));
        named.map(|(owner, name)| (owner, Some(name).filter(|name| name != ALL))).collect()
    }
}

async fn list(cluster: &mut ClusterClient) -> Result<Table, ClientError> {
    let mut table = Table::new(&["user", "client", "ip", "quota", "limit"]);
    for owners in OWNERS {
        let any: Vec<_> = owners.iter().map(|owner| (*owner, OwnerFilter::Any)).collect();
        for ListedQuotas { owner, rates } in cluster.quotas(&any).await? {
            let name = |wanted: QuotaOwner| {
                let (_, name) = owner.iter().find(|(kind, _)| *kind == wanted)?;
                Some(name.clone().unwrap_or_else(|| ALL.into()))
            };
            for (quota, limit) in rates {
                table.push([
                    name(QuotaOwner::User).into(),
                    name(QuotaOwner::ClientId).into(),
                    name(QuotaOwner::Ip).into(),
                    quota.into(),
                    number(limit),
                ]);
            }
        }
    }
    Ok(table)
}

/// The present and the new limits.
async fn plan(
    cluster: &mut ClusterClient,
    owner: &[OwnerName],
    rates: &[(String, f64)],
    reset: &[String],
) -> Result<Table, ClientError> {
    let exactly: Vec<_> = owner.iter().map(|(kind, name)| (*kind, OwnerFilter::Is(name.clone()))).collect();
    let found = cluster.quotas(&exactly).await?;
    let present: Vec<&(String, f64)> = found.iter().flat_map(|quotas| &quotas.rates).collect();
    let old = |key: &String| present.iter().find(|(quota, _)| quota == key).map(|(_, limit)| number(*limit));
    let mut table = Table::new(&["quota", "limit", "new_limit"]);
    for (key, limit) in rates {
        table.push([key.as_str().into(), old(key).into(), number(*limit)]);
    }
    for key in reset {
        table.push([key.as_str().into(), old(key).into(), Value::Null]);
    }
    Ok(table)
}

/// A limit, without a fraction if it has none.
fn number(limit: f64) -> Value {
    if limit.fract() == 0.0 && limit.abs() < 1e15 { (limit as i64).into() } else { limit.into() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Program {
        #[command(subcommand)]
        action: QuotaAction,
    }

    #[test]
    fn a_quota_has_an_owner_and_a_limit() {
        let parse = |line: &str| {
            let words = ["quota", "set"].into_iter().chain(line.split(' '));
            match Program::try_parse_from(words).ok()?.action {
                QuotaAction::Set { owner, rates, .. } => Some((owner.names(), rates)),
                QuotaAction::List => None,
            }
        };
        let (owner, rates) =
            parse("--user al --client * producer_byte_rate=10MB request_percentage=1.5").unwrap();
        assert_eq!(owner, [(QuotaOwner::User, Some("al".to_owned())), (QuotaOwner::ClientId, None)]);
        assert_eq!(rates, [("producer_byte_rate".to_owned(), 1e7), ("request_percentage".to_owned(), 1.5)]);
        for wrong in [
            "producer_byte_rate=1",
            "--user al",
            "--user al --ip 10.0.0.1 producer_byte_rate=1",
            "--user al request_percentage=10MB",
        ] {
            assert!(parse(wrong).is_none(), "{wrong}");
        }
        assert_eq!((number(1e7), number(1.5)), (10_000_000.into(), 1.5.into()));
    }
}
