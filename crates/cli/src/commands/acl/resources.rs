//! The resources on the command line of `drave acl`, where `--prefix` belongs to the name before it.

use crate::operations::acls::{CLUSTER, ends_in_separator};
use crate::terminal::error::CommandError;
use clap::error::{Error, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use client::AclTarget;

const PREFIX: &str = "prefix";

struct ResourceOption {
    target: AclTarget,
    long: &'static str,
    short: Option<char>,
    value: &'static str,
    help: &'static str,
}

const OPTIONS: [ResourceOption; 5] = [
    ResourceOption {
        target: AclTarget::Topic,
        long: "topic",
        short: Some('t'),
        value: "topic",
        help: "A topic, or * for all; may be repeated",
    },
    ResourceOption {
        target: AclTarget::Group,
        long: "group",
        short: Some('g'),
        value: "group",
        help: "A consumer group, or * for all; may be repeated",
    },
    ResourceOption {
        target: AclTarget::TransactionalId,
        long: "transactional-id",
        short: None,
        value: "id",
        help: "A transactional id, or * for all; may be repeated",
    },
    ResourceOption {
        target: AclTarget::User,
        long: "user-principal",
        short: None,
        value: "user",
        help: "A principal, such as User:bob, whose delegation tokens others can create or describe",
    },
    ResourceOption {
        target: AclTarget::DelegationToken,
        long: "delegation-token",
        short: None,
        value: "id",
        help: "The id of a delegation token",
    },
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AclResource {
    pub target: AclTarget,
    pub name: String,
    pub is_prefix: bool,
}

/// The named resources in the order of the command line.
#[derive(Clone, Debug)]
pub(crate) struct AclResources(pub Vec<AclResource>);

impl Args for AclResources {
    fn augment_args(command: Command) -> Command {
        let named = OPTIONS.iter().map(|option| {
            let arg = Arg::new(option.long).long(option.long).value_name(option.value).help(option.help);
            let arg = arg.action(ArgAction::Append);
            if let Some(short) = option.short { arg.short(short) } else { arg }
        });
        // An option without a value that may be repeated: clap keeps the position of each.
        let prefix = Arg::new(PREFIX)
            .long(PREFIX)
            .num_args(0)
            .default_missing_value("")
            .action(ArgAction::Append)
            .help("Treats the preceding resource name as a prefix");
        command.args(named).arg(prefix)
    }

    fn augment_args_for_update(command: Command) -> Command {
        AclResources::augment_args(command)
    }
}

impl FromArgMatches for AclResources {
    fn from_arg_matches(matches: &ArgMatches) -> Result<AclResources, Error> {
        let mut resources: Vec<(usize, AclResource)> =
            OPTIONS.iter().flat_map(|option| named(matches, option)).collect();
        resources.sort_by_key(|(position, _)| *position);
        for position in matches.indices_of(PREFIX).into_iter().flatten() {
            let before = resources.partition_point(|(of_name, _)| *of_name < position);
            // Before a single name, its meaning is clear too.
            let name = if resources.len() == 1 { Some(0) } else { before.checked_sub(1) };
            let (_, resource) = name.and_then(|name| resources.get_mut(name)).ok_or_else(misplaced)?;
            resource.is_prefix = true;
        }
        Ok(AclResources(resources.into_iter().map(|(_, resource)| resource).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = AclResources::from_arg_matches(matches)?;
        Ok(())
    }
}

/// The names that one option has, with their positions.
fn named(matches: &ArgMatches, option: &ResourceOption) -> Vec<(usize, AclResource)> {
    let names = matches.get_many::<String>(option.long).into_iter().flatten();
    let positions = matches.indices_of(option.long).into_iter().flatten();
    let resource =
        |name: &String| AclResource { target: option.target, name: name.clone(), is_prefix: false };
    positions.zip(names.map(resource)).collect()
}

fn misplaced() -> Error {
    Error::raw(ErrorKind::ArgumentConflict, "--prefix must follow the resource name that it applies to\n")
}

impl AclResources {
    /// Refuses a literal name that the `--prefix` of another name was probably meant for. A denial is held to more,
    /// because nobody notices that it denies too little. `acl delete` accepts such names, so that it can remove them.
    pub(crate) fn check_prefixes(&self, is_denial: bool) -> Result<(), CommandError> {
        let prefixes = Vec::from_iter(self.0.iter().filter(|it| it.is_prefix).map(|it| &it.name));
        if prefixes.is_empty() {
            return Ok(());
        }
        for option in &OPTIONS {
            let literals = self.0.iter().filter(|it| it.target == option.target && !it.is_prefix);
            for AclResource { name, .. } in literals {
                if ends_in_separator(name) || (is_denial && prefixes.contains(&name)) {
                    let words = format!("--{} {name}", option.long);
                    return Err(CommandError::Usage(format!(
                        "--prefix applies only to the name before it, so {words} would match only that exact name: \
                         write {words} --prefix, or add the exact name with a separate command"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Fails if there is none.
    pub(crate) fn with_cluster(&self, is_cluster: bool) -> Result<Vec<AclResource>, CommandError> {
        let cluster = AclResource { target: AclTarget::Cluster, name: CLUSTER.to_owned(), is_prefix: false };
        let resources: Vec<AclResource> =
            self.0.iter().cloned().chain(is_cluster.then_some(cluster)).collect();
        if resources.is_empty() {
            let why = "expected --topic, --group, --transactional-id, --user-principal, --delegation-token or --on-cluster";
            return Err(CommandError::Usage(why.into()));
        }
        Ok(resources)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resources(line: &str) -> Result<AclResources, String> {
        let command = AclResources::augment_args(Command::new("acl").no_binary_name(true));
        let matches = command.try_get_matches_from(line.split(' ')).map_err(|error| error.to_string())?;
        AclResources::from_arg_matches(&matches).map_err(|error| error.to_string())
    }

    /// The resources of a command line as `name` or `name*`, or the error.
    fn parse(line: &str) -> Result<String, String> {
        let text = |resource: &AclResource| resource.name.clone() + if resource.is_prefix { "*" } else { "" };
        Ok(resources(line)?.0.iter().map(text).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn a_prefix_applies_to_the_name_before_it() {
        for (line, expected) in [
            ("--topic shop- --prefix --group readers", "shop-* readers"),
            ("--group readers --topic shop- --prefix", "readers shop-*"),
            ("--topic a --topic b --prefix --group c --prefix -t d", "a b* c* d"),
            ("--prefix --topic shop-", "shop-*"),
            ("--topic=shop- --prefix --prefix", "shop-*"),
        ] {
            assert_eq!(parse(line).as_deref(), Ok(expected), "{line}");
        }
    }

    #[test]
    fn a_name_that_lacks_its_own_prefix_option_is_refused() {
        for (line, is_denial, remedy) in [
            ("--topic hr. --group hr. --prefix", false, Some("write --topic hr. --prefix")),
            ("--topic a --prefix --group shop-", false, Some("write --group shop- --prefix")),
            ("--topic hr --group hr --prefix", true, Some("write --topic hr --prefix")),
            ("--topic hr --group hr --prefix", false, None),
            ("--topic hr. --prefix --group hr. --prefix", true, None),
            ("--topic hr. --prefix --group readers", true, None),
            ("--topic hr.", true, None),
        ] {
            let refusal = resources(line).unwrap().check_prefixes(is_denial).err().map(|it| it.to_string());
            assert_eq!(refusal.is_some(), remedy.is_some(), "{line}");
            assert!(refusal.unwrap_or_default().contains(remedy.unwrap_or_default()), "{line}");
        }
    }

    #[test]
    fn a_prefix_before_several_names_is_refused() {
        assert!(parse("--prefix --topic shop- --group readers").unwrap_err().contains("--prefix"));
    }
}
