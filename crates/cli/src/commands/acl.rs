//! `drave acl`

mod resources;

use crate::operations::acls::acl_mistakes;
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use clap::{Args, Subcommand, ValueEnum};
use client::{Acl, AclOperation, ClusterClient, ConfigOwner};
use common::types::{GROUP_PRINCIPAL, unmatchable_acl};
use config::security::GROUPS_CLAIM;
use resources::{AclResource, AclResources};
use std::collections::BTreeSet;

#[derive(Clone, Debug, Args)]
pub struct AclArgs {
    #[command(subcommand)]
    action: AclAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum AclAction {
    /// Lists the ACLs
    List,
    /// Adds ACLs that allow or deny operations for a principal
    Add(AclOptions),
    /// Deletes the ACLs that `add` creates with the same options
    Delete(AclOptions),
}

#[derive(Clone, Debug, Args)]
struct AclOptions {
    /// The principal, such as User:alice; User:* matches all users
    #[arg(value_name = "user")]
    principal: String,
    /// The operations, separated by commas
    #[arg(short = 'a', long = "operation", required = true, value_enum, value_delimiter = ',')]
    operations: Vec<AclOperation>,
    #[command(flatten)]
    resources: AclResources,
    /// Applies to the cluster resource
    #[arg(long = "on-cluster")]
    is_cluster: bool,
    /// Denies the operations. Deny ACLs take precedence over allow ACLs
    #[arg(long = "deny")]
    is_denial: bool,
    /// Applies only to clients that connect from this IP address or CIDR range
    #[arg(long, default_value = "*")]
    host: String,
}

impl AclArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let mut cluster = ClusterClient::connect_to_any_listener(self.cluster.config().await?).await?;
        let mut screen = Screen::Terminal(self.cluster.output);
        self.perform(&mut cluster, &mut screen).await
    }

    pub(crate) async fn perform(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        match self.action {
            AclAction::List => Ok(screen.show(table(cluster.acls().await?))?),
            AclAction::Add(options) => {
                options.resources.check_prefixes(options.is_denial)?;
                let acls = options.acls()?;
                let has_groups =
                    options.principal.starts_with(GROUP_PRINCIPAL) && may_have_groups(cluster).await;
                if let Some(why) = unmatchable_acl(&options.principal, &options.host, has_groups) {
                    screen.warn(format!("warning: these ACLs can match no client: {why}"))?;
                }
                for mistake in BTreeSet::from_iter(acls.iter().flat_map(acl_mistakes)) {
                    screen.warn(format!("warning: {mistake}"))?;
                }
                plan(screen, &acls, "Add these ACLs?")?;
                Ok(cluster.add_acls(&acls).await?)
            }
            AclAction::Delete(options) => {
                let acls = options.acls()?;
                plan(screen, &acls, "Delete these ACLs?")?;
                let (deleted, stopped) = cluster.delete_acls(&acls).await?;
                stopped.into_iter().try_for_each(|copy| screen.warn(format!("warning: {copy}")))?;
                match deleted {
                    0 => Err(CommandError::NotFound("no such ACL exists".into())),
                    deleted if deleted < acls.len() => Ok(screen.warn(format!(
                        "only {deleted} of these {} ACLs existed: see drave acl list",
                        acls.len()
                    ))?),
                    _ => Ok(()),
                }
            }
        }
    }
}

/// Whether a broker reads groups from tokens. True if the user may not see its settings.
async fn may_have_groups(cluster: &mut ClusterClient) -> bool {
    let broker = Vec::from_iter(cluster.brokers.keys().take(1).map(i32::to_string));
    let described = cluster.optional().configs(ConfigOwner::Node, &broker).await.unwrap_or_default();
    let is_set = |value: &Option<String>| value.as_ref().is_some_and(|claim| !claim.is_empty());
    described
        .iter()
        .all(|(_, configs)| configs.iter().any(|it| it.name.ends_with(GROUPS_CLAIM) && is_set(&it.value)))
}

fn plan(screen: &mut Screen, acls: &[Acl], question: &str) -> Result<(), CommandError> {
    if screen.wants_plan() {
        screen.show(table(acls.to_vec()))?;
    }
    screen.announce(question)
}

fn table(acls: Vec<Acl>) -> Table {
    let mut table = Table::new(&["user", "permission", "operation", "on", "name", "pattern", "host"]);
    for acl in acls {
        table.push([
            acl.principal.into(),
            if acl.is_denial { "deny" } else { "allow" }.into(),
            name(acl.operation).into(),
            name(acl.target).into(),
            acl.name.into(),
            if acl.is_prefix { "prefix" } else { "literal" }.into(),
            acl.host.into(),
        ]);
    }
    table
}

impl AclOptions {
    /// An ACL for each resource and operation.
    fn acls(&self) -> Result<Vec<Acl>, CommandError> {
        if !self.principal.contains(':') {
            return Err(CommandError::Usage(format!("{}: expected User:name", self.principal)));
        }
        let resources = self.resources.with_cluster(self.is_cluster)?;
        let acls = resources
            .iter()
            .flat_map(|resource| self.operations.iter().map(move |operation| self.acl(resource, *operation)));
        Ok(acls.collect())
    }

    fn acl(&self, resource: &AclResource, operation: AclOperation) -> Acl {
        Acl {
            target: resource.target,
            name: resource.name.clone(),
            is_prefix: resource.is_prefix,
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation,
            is_denial: self.is_denial,
        }
    }
}

/// The name of a value on the command line.
fn name(value: impl ValueEnum) -> String {
    value.to_possible_value().map_or("unknown".into(), |value| value.get_name().to_owned())
}
