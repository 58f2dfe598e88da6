//! The examples in `--help`. Each belongs to the command that it runs.

use clap::Command;

const EXAMPLES: &[&str] = &[
    "drave topic create orders --partitions 6 --config retention.ms=7d",
    "drave topic set orders retention.ms=30d",
    "drave topic set orders --partitions 12",
    "drave topic set-aside reminders --resend",
    "drave topic copy orders orders-replay --from start --until end",
    "drave topic empty orders",
    "drave topic delete orders",
    "drave topic restore orders",
    "drave group seek billing --topic orders --to start",
    "drave group redrive mailers --record mails:0:17",
    "drave group discard mailers --record mails:0:17",
    "drave group delete billing",
    "drave group prune --unused-for 1d --prefix web-",
    "drave queue create mails --group mailers --retry-for 6h",
    "drave queue remove-group videos archivers",
    "drave queue delete mails",
    "drave consume orders --from start --exit",
    "drave consume mails --share mailers",
    "drave consume mails --share mailers --exec ./send.sh --jobs 4",
    "echo 'alice:2 apples' | drave produce orders --separator :",
    "drave produce customers --again customers:3:17 --tombstone",
    "drave schema add orders-value order.avsc",
    "drave schema set orders-value --compatibility FULL",
    "drave schema delete orders-value@1",
    "drave schema import schemas.jsonl",
    "drave table create orders",
    "drave table sql orders",
    "drave table drop orders",
    "drave config set topic orders retention.ms=7d",
    "drave acl add User:alice --operation read --topic orders --group billing",
    "drave acl delete User:alice --operation read --topic orders",
    "drave user set alice < password.txt",
    "drave user sqs-secret alice",
    "drave user delete alice",
    "drave quota set --user alice producer_byte_rate=10MB",
    "drave partition balance --dry-run",
    "drave partition move orders 0 --to 2,3,4",
    "drave partition elect",
    "drave partition accept-loss orders 0",
    "drave partition resolve-conflict orders 0",
    "drave check orders",
    "drave backup create",
    "drave backup restore --topic orders --as orders-restored",
    "drave backup delete 12",
    "drave backup erase --topic customers",
    "drave backup take-over",
    "drave balancer pause",
    "drave balancer resume",
    "drave balancer cancel",
    "drave mirror create old --from-bootstrap kafka1:9092",
    "drave mirror set old --throttle 50MiB",
    "drave mirror pause old",
    "drave mirror resume old",
    "drave mirror promote old --topic orders",
    "drave mirror failover primary",
    "drave mirror rejoin primary",
    "drave mirror delete old",
    "drave node drain 3",
    "drave node undrain 3",
    "drave node remove 3",
    "drave node confirm-clock",
    "drave node confirm-settings",
    "drave node mark restored /var/lib/drave/data",
    "drave node mark metadata-lost /var/lib/drave/data",
    "drave feature upgrade",
    "drave import /var/lib/kafka/data --topic orders",
    "drave debug bundle report.tar.gz",
    "drave context add qa --bootstrap qa1:9092 --command-config qa.properties",
    "drave context use qa",
    "drave context remove qa",
    "drave login --context qa",
    "drave login --print-token",
    "drave logout --context qa",
    "drave manual /usr/local/share/man/man1",
    "drave links /usr/local/bin",
];

/// The words of an example from `drave` on, without a redirection.
fn words(example: &str) -> impl Iterator<Item = &str> {
    example.split(' ').skip_while(|word| *word != "drave").take_while(|word| *word != "<")
}

pub(super) fn with_examples(command: Command) -> Command {
    add(command, &["drave"])
}

fn add(command: Command, parents: &[&str]) -> Command {
    let name = command.get_name().to_owned();
    let path = [parents, &[&name]].concat();
    if command.has_subcommands() {
        return command.mut_subcommands(|command| add(command, &path));
    }
    let own = EXAMPLES.iter().filter(|example| words(example).take(path.len()).eq(path.iter().copied()));
    match &Vec::from_iter(own.copied())[..] {
        [] => command,
        own => {
            let earlier = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
            let title = if own.len() == 1 { "Example" } else { "Examples" };
            command.after_help(format!("{earlier}{title}:\n  {}", own.join("\n  ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Program;
    use super::*;
    use clap::{CommandFactory, Parser};

    /// The last words of the commands that change nothing.
    const READERS: &[&str] = &[
        "list",
        "show",
        "waiting",
        "dead-letters",
        "check",
        "diff",
        "export",
        "verify",
        "watch",
        "moving",
        "status",
        "disk",
        "plan",
        "moves",
        "ready",
        "completion",
        "serve",
        "help",
    ];

    fn leaves(command: &Command) -> Vec<&Command> {
        let own = command.get_subcommands().filter(|command| command.get_name() != "help");
        if command.has_subcommands() { own.flat_map(leaves).collect() } else { vec![command] }
    }

    #[test]
    fn each_example_is_a_valid_command() {
        for example in EXAMPLES {
            Program::try_parse_from(words(example)).unwrap_or_else(|error| panic!("{example}: {error}"));
        }
    }

    #[test]
    fn each_argument_has_a_description_and_each_change_an_example() {
        let mut program = Program::command();
        program.build();
        let mut missing = vec![];
        for command in leaves(&program) {
            let name = command.get_bin_name().unwrap();
            let bare = command.get_arguments().filter(|arg| arg.get_help().is_none() && !arg.is_hide_set());
            missing.extend(bare.map(|arg| format!("{name}: a description of {}", arg.get_id())));
            let has_example =
                command.get_after_help().is_some_and(|text| text.to_string().contains("Example"));
            if !has_example && !READERS.contains(&command.get_name()) {
                missing.push(format!("{name}: an example"));
            }
        }
        assert_eq!(missing, [""; 0]);
    }
}
