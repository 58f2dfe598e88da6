//! `kafka-acls.sh`

use super::{ConnectionOptions, ToolOptions};
use crate::operations::acls::CLUSTER;
use crate::terminal::error::CommandError;
use crate::terminal::output::{stdout, tell};
use clap::{ArgGroup, Parser, ValueEnum};
use client::{Acl, AclOperation, AclTarget, ClusterClient};
use std::collections::BTreeMap;
use std::io::Write;

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-acls.sh", about = "Adds, removes and lists ACLs")]
#[command(group(ArgGroup::new("action").required(true)))]
pub(crate) struct AclsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    #[arg(long, group = "action")]
    add: bool,
    #[arg(long, group = "action")]
    remove: bool,
    #[arg(long, group = "action")]
    list: bool,
    /// The principal to allow, such as User:alice; may be repeated
    #[arg(long, value_name = "allow-principal")]
    allow_principal: Vec<String>,
    #[arg(long, value_name = "deny-principal")]
    deny_principal: Vec<String>,
    /// An IP address or a CIDR range; may be repeated
    #[arg(long, default_value = "*")]
    allow_host: Vec<String>,
    #[arg(long, default_value = "*")]
    deny_host: Vec<String>,
    /// An operation; may be repeated. Defaults to all operations
    #[arg(long, value_parser = operation)]
    operation: Vec<AclOperation>,
    #[arg(long)]
    topic: Vec<String>,
    #[arg(long)]
    group: Vec<String>,
    #[arg(long)]
    transactional_id: Vec<String>,
    /// A delegation token id
    #[arg(long)]
    delegation_token: Vec<String>,
    /// The user resource for delegation token operations
    #[arg(long)]
    user_principal: Vec<String>,
    #[arg(long)]
    cluster: bool,
    /// literal or prefixed. --list and --remove also accept any (both types) and match (all ACLs that apply to the
    /// resource)
    #[arg(long, default_value = "literal", ignore_case = true)]
    resource_pattern_type: PatternType,
    /// With --list, shows only this principal's ACLs; may be repeated
    #[arg(long, requires = "list")]
    principal: Vec<String>,
    /// The ACLs that a producer requires
    #[arg(long)]
    producer: bool,
    /// With --producer, includes the IdempotentWrite permission, which brokers before 2.8 require
    #[arg(long, requires = "producer")]
    idempotent: bool,
    /// The ACLs that a consumer requires
    #[arg(long)]
    consumer: bool,
    /// Skips the confirmation prompt
    #[arg(long)]
    force: bool,
}

/// Selects ACLs by the pattern of their resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum PatternType {
    Any,
    Match,
    Literal,
    Prefixed,
}

impl PatternType {
    fn selects(self, name: &str, acl: &Acl) -> bool {
        match self {
            PatternType::Any => acl.name == name,
            PatternType::Literal => acl.name == name && !acl.is_prefix,
            PatternType::Prefixed => acl.name == name && acl.is_prefix,
            PatternType::Match if acl.is_prefix => name.starts_with(&acl.name),
            PatternType::Match => acl.name == name || acl.name == "*",
        }
    }
}

/// Kafka writes operations like `DescribeConfigs` and `DESCRIBE_CONFIGS`.
fn operation(text: &str) -> Result<AclOperation, String> {
    let plain = |text: &str| text.replace(['_', '-'], "").to_lowercase();
    let all = AclOperation::value_variants().iter();
    let found = all.copied().find(|operation| plain(&format!("{operation:?}")) == plain(text));
    found.ok_or_else(|| "unknown operation".into())
}

impl ToolOptions for AclsOptions {
    const FAILURE: &'static str = "Error while executing ACL command: ";

    async fn run(self) -> Result<(), CommandError> {
        let resources = self.resources();
        if resources.is_empty() && !self.list {
            let why = "You must specify at least one resource: --topic <topic> or --cluster or --group <group> or --transactional-id <id>";
            return Err(CommandError::Usage(why.into()));
        }
        let added = if self.add { self.acls(&resources)? } else { vec![] };
        let mut cluster = self.connection.connect().await?;
        if self.add {
            print("Adding ACLs for resource", ": ", " ", &added)?;
            return Ok(cluster.add_acls(&added).await?);
        }
        if self.remove {
            return self.remove(&mut cluster, &resources).await;
        }
        let mut listed = cluster.acls().await?;
        listed.retain(|acl| resources.is_empty() || self.selects(&resources, acl));
        self.list(&listed)
    }
}

impl AclsOptions {
    fn resources(&self) -> Vec<(AclTarget, String)> {
        let of = |target, names: &[String]| {
            names.iter().map(move |name| (target, name.clone())).collect::<Vec<_>>()
        };
        let mut resources = of(AclTarget::Topic, &self.topic);
        resources.extend(of(AclTarget::Group, &self.group));
        resources.extend(of(AclTarget::TransactionalId, &self.transactional_id));
        resources.extend(of(AclTarget::DelegationToken, &self.delegation_token));
        resources.extend(of(AclTarget::User, &self.user_principal));
        let is_cluster = self.cluster || self.idempotent;
        resources.extend(is_cluster.then(|| (AclTarget::Cluster, CLUSTER.to_owned())));
        resources
    }

    /// Whether an ACL belongs to one of the resources.
    fn selects(&self, resources: &[(AclTarget, String)], acl: &Acl) -> bool {
        let is_selected = |(target, name): &(AclTarget, String)| {
            *target == acl.target && self.resource_pattern_type.selects(name, acl)
        };
        resources.iter().any(is_selected)
    }

    /// All ACLs, or those of each user by itself.
    fn list(&self, acls: &[Acl]) -> Result<(), CommandError> {
        let title = "Current ACLs for resource";
        if self.principal.is_empty() {
            return print(title, ":", "", acls);
        }
        for principal in &self.principal {
            writeln!(stdout(), "ACLs for principal `{principal}`")?;
            let own: Vec<Acl> = acls.iter().filter(|acl| acl.principal == *principal).cloned().collect();
            print(title, ":", "", &own)?;
        }
        Ok(())
    }

    /// The operations on a kind of resource.
    fn operations(&self, target: AclTarget) -> Vec<AclOperation> {
        use AclOperation::{All, Create, Describe, IdempotentWrite, Read, Write};
        let mut operations = self.operation.clone();
        if self.producer && matches!(target, AclTarget::Topic | AclTarget::TransactionalId) {
            operations.extend([Write, Describe]);
            operations.extend((target == AclTarget::Topic).then_some(Create));
        }
        if self.consumer && matches!(target, AclTarget::Topic | AclTarget::Group) {
            operations.push(Read);
            operations.extend((target == AclTarget::Topic).then_some(Describe));
        }
        if self.idempotent && target == AclTarget::Cluster {
            operations.push(IdempotentWrite);
        }
        if operations.is_empty() && !self.producer && !self.consumer {
            operations.push(All);
        }
        operations.sort();
        operations.dedup();
        operations
    }

    /// The users with their hosts, and whether they are denied.
    fn principals(&self) -> Vec<(&str, &str, bool)> {
        let mut all = vec![];
        for (principals, hosts, is_denial) in
            [(&self.allow_principal, &self.allow_host, false), (&self.deny_principal, &self.deny_host, true)]
        {
            for principal in principals {
                all.extend(hosts.iter().map(|host| (principal.trim(), host.trim(), is_denial)));
            }
        }
        all
    }

    /// The ACLs to add.
    fn acls(&self, resources: &[(AclTarget, String)]) -> Result<Vec<Acl>, CommandError> {
        if matches!(self.resource_pattern_type, PatternType::Any | PatternType::Match) {
            let why = "--resource-pattern-type must be literal or prefixed when adding ACLs";
            return Err(CommandError::Usage(why.into()));
        }
        let principals = self.principals();
        if principals.is_empty() {
            let why = "You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.";
            return Err(CommandError::Usage(why.into()));
        }
        let is_prefix = self.resource_pattern_type == PatternType::Prefixed;
        let mut acls = vec![];
        for (target, name) in resources {
            for operation in self.operations(*target) {
                acls.extend(principals.iter().map(|(principal, host, is_denial)| Acl {
                    target: *target,
                    name: name.clone(),
                    // There is only one cluster.
                    is_prefix: is_prefix && *target != AclTarget::Cluster,
                    principal: (*principal).to_owned(),
                    host: (*host).to_owned(),
                    operation,
                    is_denial: *is_denial,
                }));
            }
        }
        Ok(acls)
    }

    async fn remove(
        &self,
        cluster: &mut ClusterClient,
        resources: &[(AclTarget, String)],
    ) -> Result<(), CommandError> {
        if !self.force {
            return Err(CommandError::Usage(
                "--remove requires --force: this tool does not prompt for confirmation".into(),
            ));
        }
        let mut removed = cluster.acls().await?;
        removed.retain(|acl| self.selects(resources, acl) && self.is_named(acl));
        if removed.is_empty() {
            tell("Warning: no ACL matches these options, so none was removed.")?;
        } else {
            let (_, stopped) = cluster.delete_acls(&removed).await?;
            stopped.into_iter().try_for_each(|copy| tell(&format!("Warning: {copy}")))?;
        }
        Ok(())
    }

    /// Whether the options name the user and the operation of an ACL. Without a user, they name all.
    fn is_named(&self, acl: &Acl) -> bool {
        let principals = self.principals();
        // Earlier releases stored the spaces around a principal or a host.
        principals.is_empty()
            || principals.contains(&(acl.principal.trim(), acl.host.trim(), acl.is_denial))
                && self.operations(acl.target).contains(&acl.operation)
    }
}

/// Prints ACLs by resource, as Java writes these objects.
fn print(title: &str, colon: &str, indent: &str, acls: &[Acl]) -> Result<(), CommandError> {
    let mut by_resource: BTreeMap<_, Vec<&Acl>> = BTreeMap::new();
    for acl in acls {
        by_resource.entry((acl.target, &acl.name, acl.is_prefix)).or_default().push(acl);
    }
    let mut out = stdout();
    for ((target, name, is_prefix), acls) in by_resource {
        let target = constant(&format!("{target:?}"));
        let pattern = if is_prefix { "PREFIXED" } else { "LITERAL" };
        let resource = format!("ResourcePattern(resourceType={target}, name={name}, patternType={pattern})");
        let lines: Vec<String> = acls.into_iter().map(line).collect();
        writeln!(out, "{title} `{resource}`{colon}\n{indent}{}\n", lines.join("\n"))?;
    }
    Ok(())
}

fn line(acl: &Acl) -> String {
    let operation = constant(&format!("{:?}", acl.operation));
    let permission = if acl.is_denial { "DENY" } else { "ALLOW" };
    format!(
        "\t(principal={}, host={}, operation={operation}, permissionType={permission})",
        acl.principal, acl.host
    )
}

/// The name of a constant in Java: `DESCRIBE_CONFIGS` for `DescribeConfigs`.
fn constant(name: &str) -> String {
    let separated =
        name.char_indices().flat_map(|(at, c)| [(at > 0 && c.is_uppercase()).then_some('_'), Some(c)]);
    separated.flatten().collect::<String>().to_uppercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(line: &str) -> AclsOptions {
        let words = ["kafka-acls", "--bootstrap-server", "localhost:9092"].into_iter();
        AclsOptions::try_parse_from(words.chain(line.split(' '))).unwrap()
    }

    fn acl(name: &str, is_prefix: bool) -> Acl {
        Acl {
            target: AclTarget::Topic,
            name: name.into(),
            is_prefix,
            principal: "User:al".into(),
            host: "*".into(),
            operation: AclOperation::Read,
            is_denial: false,
        }
    }

    #[test]
    fn a_pattern_type_selects_acls() {
        let acls = [acl("*", false), acl("shop", false), acl("shop", true), acl("sh", true), acl("a", true)];
        for (kind, expected) in
            [("literal", vec![1]), ("PREFIXED", vec![2]), ("any", vec![1, 2]), ("match", vec![0, 1, 2, 3])]
        {
            let options = options(&format!("--list --topic shop --resource-pattern-type {kind}"));
            let resources = options.resources();
            let selected = (0..acls.len()).filter(|at| options.selects(&resources, &acls[*at]));
            assert_eq!(selected.collect::<Vec<_>>(), expected, "{kind}");
        }
        let options = options("--add --allow-principal User:al --topic shop --resource-pattern-type match");
        assert!(options.acls(&options.resources()).is_err());
    }

    #[test]
    fn removed_acls_have_the_named_user_and_operation() {
        let add = options("--add --allow-principal User:al --producer --idempotent --topic shop");
        let added = add.acls(&add.resources()).unwrap();
        assert_eq!(added.len(), 4);
        for (line, removed) in [
            ("--remove --topic shop", 4),
            ("--remove --topic shop --allow-principal User:al --operation write", 1),
            ("--remove --topic shop --allow-principal User:al", 0),
            ("--remove --topic shop --deny-principal User:al --operation write", 0),
        ] {
            let options = options(line);
            assert_eq!(added.iter().filter(|acl| options.is_named(acl)).count(), removed, "{line}");
        }
    }

    #[test]
    fn hosts_may_be_repeated_and_names_are_trimmed() {
        let add = options("--add --deny-principal User:al\t --deny-host \t::1 --deny-host ::2 --topic shop");
        let added = add.acls(&add.resources()).unwrap();
        assert_eq!(Vec::from_iter(added.iter().map(|acl| &acl.host)), ["::1", "::2"]);
        assert_eq!(added[0].principal, "User:al");
        assert!(add.is_named(&Acl { host: " ::1".into(), ..added[0].clone() }));
    }
}
