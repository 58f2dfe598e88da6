//! The first page of `--help`, which groups the commands by task.

use clap::Command;

const GROUPS: &[(&str, &[&str])] = &[
    ("START A SERVER", &["serve", "dev"]),
    ("WORK WITH RECORDS", &["topic", "produce", "consume", "group", "queue", "schema", "table"]),
    ("FIND PROBLEMS", &["status", "ready", "disk", "client", "check", "debug"]),
    ("OPERATE A CLUSTER", &["config", "node", "partition", "balancer", "feature"]),
    ("CONTROL ACCESS", &["login", "logout", "user", "acl", "quota"]),
    ("BACK UP AND MIGRATE", &["backup", "mirror", "import"]),
    ("SET UP THIS PROGRAM", &["context", "completion", "manual", "links"]),
];

/// Changes only the help: completions and man pages read the commands themselves.
pub(super) fn with_groups(program: Command) -> Command {
    let (header, literal) = (program.get_styles().get_header(), program.get_styles().get_literal());
    let width = program.get_subcommands().map(|command| command.get_name().len()).fold(0, usize::max);
    // Scripts read the commands from the indented lines after `Commands:`, so the empty lines are indented too.
    let mut list = String::new();
    for (title, names) in GROUPS {
        list += &format!("  \n  {title}\n");
        for command in names.iter().filter_map(|name| program.find_subcommand(name)) {
            let about = command.get_about().cloned().unwrap_or_default();
            let (name, padding) = (command.get_name(), width - command.get_name().len());
            list += &format!("  {literal}{name}{literal:#}{:padding$}  {about}\n", "");
        }
    }
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{header}Commands:{header:#}\n{list}\n\
         {header}Arguments:{header:#}\n{{positionals}}\n\n{header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    program.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::super::Program;
    use super::*;
    use crate::terminal::layout::{self, text_width};
    use clap::CommandFactory;

    #[test]
    fn each_command_is_in_one_group() {
        let program = Program::command();
        let mut commands = Vec::from_iter(program.get_subcommands().map(Command::get_name));
        let mut grouped = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| names.iter().copied()));
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }

    fn check_pages(command: &mut Command) {
        for page in [command.render_help(), command.render_long_help()] {
            let page = page.ansi().to_string();
            let fitted = layout::help(&page, 80);
            assert!(fitted.lines().all(|line| text_width(line) <= 80), "{fitted}");
            assert!(fitted.split_whitespace().eq(page.split_whitespace()), "{fitted}");
            let examples = page.split_once("\nExample").map_or("", |(_, examples)| examples);
            let mut commands = page.split('`').skip(1).step_by(2).chain([examples]);
            assert!(commands.all(|command| fitted.contains(command)), "{fitted}");
        }
        command.get_subcommands_mut().for_each(check_pages);
    }

    #[test]
    fn every_page_fits_80_columns_with_its_commands_whole() {
        let mut program = with_groups(Program::command()).term_width(80);
        program.build();
        check_pages(&mut program);
    }
}
