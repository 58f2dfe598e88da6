//! The place where a command shows its results and asks its questions: a terminal, or a page of the console.

use super::error::CommandError;
use super::output::{OutputFormat, StandardStream, Table, fitted_message, stderr, tell, visible};
use super::stop_signals::{on_interrupt, with_advice};
use client::NamedPartition;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{self, BufRead, IsTerminal, Write};
use std::sync::OnceLock;

static CLUSTER: OnceLock<String> = OnceLock::new();
static REGISTRY: OnceLock<String> = OnceLock::new();

#[derive(Debug)]
pub(crate) enum Screen {
    Terminal(Option<OutputFormat>),
    Page(CommandPage),
}

/// A command that the console runs for its user, and what it has shown.
#[derive(Debug, Default)]
pub(crate) struct CommandPage {
    /// The user has seen the plan, and wants the change.
    pub is_confirmed: bool,
    /// Stands for standard input.
    pub input: String,
    pub lines: Vec<String>,
    pub tables: Vec<Table>,
    /// A terminal would ask before this change too.
    pub is_dangerous: bool,
    /// A terminal would end with a failure.
    pub is_incomplete: bool,
    /// Partitions whose preferred leaders must be elected once they have moved.
    pub reassigned: Vec<NamedPartition>,
    /// See [`Screen::bind_consent`]. The page receives them with the plan, and returns them with the confirmation.
    pub consequences: Option<BTreeSet<String>>,
}

impl Screen {
    pub fn show(&mut self, table: Table) -> io::Result<()> {
        match self {
            Screen::Terminal(format) => table.print(*format)?,
            Screen::Page(page) => page.tables.push(table),
        }
        Ok(())
    }

    /// Shows a second table, on standard error, so that scripts read rows of one shape.
    pub(crate) fn show_aside(&mut self, table: Table) -> io::Result<()> {
        match self {
            Screen::Terminal(format) => {
                let format = format.filter(|it| *it == OutputFormat::Json).unwrap_or(OutputFormat::Table);
                table.write(format, stderr().width(), &mut stderr())
            }
            Screen::Page(_) => self.show(table),
        }
    }

    /// Whether results are printed as tables for people.
    pub(crate) fn prints_tables(&self) -> bool {
        matches!(self, Screen::Terminal(format) if OutputFormat::or_default(*format) == OutputFormat::Table)
    }

    /// Whether only a person reads the stream, so that a long list may be cut short.
    pub(crate) fn may_abridge(&self, stream: StandardStream) -> bool {
        matches!(self, Screen::Terminal(None | Some(OutputFormat::Table))) && stream.is_terminal()
    }

    /// Shows a line that is no result.
    pub fn tell(&mut self, line: String) -> io::Result<()> {
        match self {
            Screen::Terminal(_) => tell(&line)?,
            Screen::Page(page) => page.lines.push(line),
        }
        Ok(())
    }

    /// Shows a problem that does not end the command.
    pub fn warn(&mut self, problem: String) -> io::Result<()> {
        match self {
            Screen::Terminal(_) => self.tell(format!("drave: {problem}")),
            Screen::Page(_) => self.tell(problem),
        }
    }

    /// Sets the message for an interrupt from now on: the work that is done, and how to continue.
    pub(crate) fn on_interrupt(&self, advice: &str) {
        if matches!(self, Screen::Terminal(_)) {
            on_interrupt(advice);
        }
    }

    /// Asks before a change that loses data, unless `yes` says that the user wants it. The plan is on the screen.
    pub fn confirm(&mut self, question: &str, yes: bool) -> Result<(), CommandError> {
        match self {
            Screen::Terminal(_) => confirm(question, yes),
            Screen::Page(page) => {
                page.is_dangerous = true;
                self.announce(question)
            }
        }
    }

    /// Warns of the replicas or records that a change removes, and asks on a terminal. Unlike [`Screen::confirm`], it
    /// lets a script continue without `--yes`. A page asks with [`Screen::announce`].
    pub(crate) fn confirm_losses(
        &mut self,
        losses: &[String],
        question: &str,
        yes: bool,
    ) -> Result<(), CommandError> {
        losses.iter().try_for_each(|loss| self.warn(format!("warning: {loss}")))?;
        if losses.is_empty() { Ok(()) } else { self.confirm_on_terminal(question, yes) }
    }

    /// Asks a person, but lets a script continue. A page asks with [`Screen::announce`].
    pub(crate) fn confirm_on_terminal(&mut self, question: &str, yes: bool) -> Result<(), CommandError> {
        match self {
            Screen::Terminal(_) if io::stdin().is_terminal() => confirm(question, yes),
            Screen::Terminal(_) => Ok(name_target()?),
            Screen::Page(page) => {
                page.is_dangerous = true;
                Ok(())
            }
        }
    }

    /// Names the cluster below a plan that no question follows. A page names it in each dialog.
    pub(crate) fn end_plan(&self) -> io::Result<()> {
        if matches!(self, Screen::Terminal(_)) { name_target() } else { Ok(()) }
    }

    /// Offers an improvement to a person on a terminal. Anybody else declines.
    pub fn offer(&mut self, question: &str) -> io::Result<bool> {
        let is_person =
            matches!(self, Screen::Terminal(_)) && io::stdin().is_terminal() && io::stderr().is_terminal();
        Ok(is_person && name_target().and_then(|()| ask(question))?)
    }

    /// Refuses a confirmation if the change now has a consequence that its plan lacked. A page runs the command twice,
    /// and so computes a second plan that its user does not see.
    pub(crate) fn bind_consent(&mut self, consequences: BTreeSet<String>) -> Result<(), CommandError> {
        let Screen::Page(page) = self else { return Ok(()) };
        let agreed = page.consequences.take().filter(|_| page.is_confirmed);
        if let Some(new) = agreed.and_then(|agreed| consequences.difference(&agreed).next().cloned()) {
            return Err(CommandError::Refused(format!(
                "Nothing was changed, because this plan is out of date: it lacks {new}. Cancel it, and start again."
            )));
        }
        page.consequences = Some(consequences);
        Ok(())
    }

    /// Ends a command whose output lacks a part. A page would hide the output after an error, so it gets a warning.
    pub fn incomplete(&mut self, why: String) -> Result<(), CommandError> {
        match self {
            Screen::Terminal(_) => Err(CommandError::Refused(why)),
            Screen::Page(page) => {
                page.is_incomplete = true;
                Ok(self.warn(why)?)
            }
        }
    }

    /// Shows results from all nodes, which are incomplete if any nodes were `silent`.
    pub(crate) fn show_without(&mut self, table: Table, silent: &[i32]) -> Result<(), CommandError> {
        self.show(table)?;
        if silent.is_empty() {
            return Ok(());
        }
        let nodes: Vec<String> = silent.iter().map(i32::to_string).collect();
        self.incomplete(format!("the output excludes nodes that are not responding: {}", nodes.join(", ")))
    }

    /// Whether the user of a page has seen the plan already.
    pub fn is_confirmed(&self) -> bool {
        matches!(self, Screen::Page(page) if page.is_confirmed)
    }

    /// Names a change for which a terminal does not ask. On a page, it needs the consent of the user.
    pub fn announce(&mut self, change: &str) -> Result<(), CommandError> {
        match self {
            Screen::Page(page) if !page.is_confirmed => {
                page.lines.push(change.to_owned());
                Err(CommandError::Unconfirmed)
            }
            _ => Ok(()),
        }
    }

    /// Whether [`Screen::announce`] will ask, so that the plan is worth its requests.
    pub(crate) fn wants_plan(&self) -> bool {
        matches!(self, Screen::Page(page) if !page.is_confirmed)
    }

    /// Refuses a command that continues until the user stops it, or that needs much memory.
    pub(crate) fn need_terminal(&self) -> Result<(), CommandError> {
        match self {
            Screen::Terminal(_) => Ok(()),
            Screen::Page(_) => {
                Err(CommandError::Refused("this command is not available in the console".into()))
            }
        }
    }
}

impl CommandPage {
    /// `is_plan`: the change waits for the consent of the user.
    pub(crate) fn into_json(self, is_plan: bool) -> Value {
        let tables: Vec<Value> = self.tables.into_iter().map(Table::into_json).collect();
        let mut page = json!({ "isPlan": is_plan, "isDangerous": self.is_dangerous, "lines": self.lines, "tables": tables });
        if self.is_incomplete {
            page["isIncomplete"] = true.into();
        }
        if let Some(consequences) = self.consequences.filter(|_| is_plan) {
            page["consequences"] = json!(consequences);
        }
        page
    }
}

/// Asks before a change that loses data, unless `yes` says that the user wants it. The plan is on the screen already.
pub fn confirm(question: &str, yes: bool) -> Result<(), CommandError> {
    name_target()?;
    if yes {
        return Ok(());
    }
    if !io::stdin().is_terminal() {
        return Err(CommandError::Usage(format!(
            "nothing was changed: {} To confirm, rerun the command with --yes",
            visible(question)
        )));
    }
    if ask(question)? { Ok(()) } else { Err(CommandError::Refused("nothing was changed".into())) }
}

/// Names the cluster of this process in its prompts. The first call counts: a second cluster is only read or added to.
pub(crate) fn name_cluster(line: String) {
    CLUSTER.get_or_init(|| line);
}

/// Names a schema registry in the prompts, in place of the cluster.
pub(crate) fn name_registry(line: String) {
    REGISTRY.get_or_init(|| line);
}

fn name_target() -> io::Result<()> {
    REGISTRY.get().or(CLUSTER.get()).map_or(Ok(()), |line| tell(line))
}

fn ask(question: &str) -> io::Result<bool> {
    let mut stderr = io::stderr();
    write!(stderr, "{} ", fitted_message(&format!("{} [y/N]", visible(question))))?;
    stderr.flush()?;
    let mut answer = String::new();
    with_advice("nothing was changed", || io::stdin().lock().read_line(&mut answer))?;
    // After Ctrl-D, the cursor is still behind the question.
    if !answer.ends_with('\n') {
        writeln!(stderr)?;
    }
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_asks_before_any_change() {
        for (is_confirmed, expected) in [(false, true), (true, false)] {
            let mut screen = Screen::Page(CommandPage { is_confirmed, ..CommandPage::default() });
            assert_eq!(screen.wants_plan(), expected);
            for asked in [screen.announce("a"), screen.confirm("b", true)] {
                assert_eq!(matches!(asked, Err(CommandError::Unconfirmed)), expected, "{asked:?}");
            }
        }
        assert!(Screen::Terminal(None).announce("a").is_ok());
    }
}
