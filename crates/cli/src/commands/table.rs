//! `drave table`

use crate::operations::completion::topic_names;
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::output::{Table, stdout, visible};
use crate::terminal::progress::Progress;
use crate::terminal::screen::Screen;
use clap::{Args, Subcommand};
use clap_complete::engine::ArgValueCompleter;
use client::{ClusterClient, ConfigOwner};
use common::types::{ErrorCode, Uuid, counted};
use config::TABLE_VALUE;
use schema::registry::{RegistryRequest, path_segment};
use serde_json::json;
use std::io::Write;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use transport::wire::tables::{
    CURRENT_NAMESPACE, SNAPSHOT_NAMESPACE, TableListing, TablePhase, TableProgress, TableReport, TableRequest,
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A command stops waiting for a table that has not advanced for this long.
const PATIENCE: Duration = Duration::from_secs(15);

#[derive(Clone, Debug, Args)]
pub struct TableArgs {
    #[command(subcommand)]
    action: TableAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum TableAction {
    /// Lists the tables, with their sizes and lags
    List,
    /// Describes a table: its lag, columns, gaps and location
    #[command(alias = "describe")]
    Show(TableName),
    /// Turns on the table of a topic, which also gets the records that the topic has already
    Create {
        /// The name of the topic
        #[arg(add = ArgValueCompleter::new(topic_names))]
        topic: String,
        /// How values become columns. Defaults to schema if the subject TOPIC-value exists, and else to text
        #[arg(long, value_parser = ["schema", "text", "bytes"])]
        value: Option<String>,
    },
    /// Prints the statements with which DuckDB queries a table
    Sql(TableName),
    /// Turns a table off, and deletes all its files. The topic keeps its records
    Drop {
        #[command(flatten)]
        table: TableName,
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Clone, Debug, Args)]
struct TableName {
    /// The name of the table or of its topic
    #[arg(value_name = "TABLE", add = ArgValueCompleter::new(topic_names))]
    name: String,
}

impl TableArgs {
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
            TableAction::List => Ok(screen.show(overview(&list(cluster, None).await?.tables))?),
            TableAction::Show(TableName { name }) => show(screen, &name, &look_up(cluster, &name).await?),
            TableAction::Create { topic, value } => create(cluster, screen, &topic, value).await,
            TableAction::Sql(TableName { name }) => {
                screen.need_terminal()?;
                let listing = look_up(cluster, &name).await?;
                let lines = statements(&listing, find(&listing, &name)?);
                Ok(lines.iter().try_for_each(|line| writeln!(stdout(), "{}", visible(line)))?)
            }
            TableAction::Drop { table, yes } => drop_table(cluster, screen, &table.name, yes).await,
        }
    }
}

async fn list(cluster: &mut ClusterClient, name: Option<&str>) -> Result<TableListing, CommandError> {
    Ok(cluster.tables(&TableRequest::List { name: name.map(Into::into), with_progress: true }).await?)
}

/// While a topic has the name, it never stands for the table of a deleted one, which a repeated drop would delete.
async fn look_up(cluster: &mut ClusterClient, name: &str) -> Result<TableListing, CommandError> {
    let listing = list(cluster, Some(name)).await?;
    if listing.tables.is_empty() || listing.tables.iter().any(|table| table.name == name) {
        return Ok(listing);
    }
    match cluster.topics(&[name.to_owned()]).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(listing),
        Err(error) => Err(error.into()),
        Ok(_) => {
            let names = Vec::from_iter(listing.tables.iter().map(|table| &*table.name)).join(", ");
            Err(CommandError::NotFound(format!(
                "topic {name} has no table; for that of a deleted topic, use its full name: {names}"
            )))
        }
    }
}

/// The name of a deleted topic stands for its table, unless that is ambiguous.
fn find<'a>(listing: &'a TableListing, name: &str) -> Result<&'a TableReport, CommandError> {
    let named = listing.tables.iter().filter(|table| table.name == name);
    match (named.min_by_key(|table| table.phase == TablePhase::Dropping), &listing.tables[..]) {
        (Some(table), _) | (None, [table]) => Ok(table),
        (None, []) => Err(CommandError::NotFound(format!(
            "there is no table {name} that you may describe: see `drave table list`, or run `drave table create`"
        ))),
        (None, several) => {
            let names = Vec::from_iter(several.iter().map(|table| &*table.name));
            Err(CommandError::Refused(format!(
                "several deleted topics were named {name}: choose from {}",
                names.join(", ")
            )))
        }
    }
}

fn state(table: &TableReport) -> &'static str {
    match table.phase {
        TablePhase::On if table.failure.is_some() => "retrying",
        TablePhase::On => "on",
        TablePhase::Off => "off",
        TablePhase::TopicDeleted => "topic deleted",
        TablePhase::Dropping => "dropping",
    }
}

fn overview(tables: &[TableReport]) -> Table {
    let mut shown = Table::with_remark(&[
        "table",
        "state",
        "value",
        "rows",
        "undecoded",
        "lag",
        "files",
        "size_bytes",
        "problem",
    ]);
    for table in tables {
        let figure = |of: fn(&TableProgress) -> Option<u64>| table.progress.as_ref().and_then(of).into();
        shown.push([
            table.name.as_str().into(),
            state(table).into(),
            table.value.as_deref().into(),
            figure(|it| Some(it.rows)),
            figure(|it| Some(it.undecoded_rows)),
            figure(|it| it.lag),
            figure(|it| Some(it.files)),
            figure(|it| Some(it.bytes)),
            table.failure.as_deref().into(),
        ]);
    }
    shown
}

fn show(screen: &mut Screen, name: &str, listing: &TableListing) -> Result<(), CommandError> {
    let table = find(listing, name)?;
    let (mut shown, statements) = (overview(std::slice::from_ref(table)), statements(listing, table));
    let TableProgress { columns, gaps, .. } = table.progress.clone().unwrap_or_default();
    let gaps = Vec::from_iter(gaps.iter().map(|gap| gap.describe()));
    shown.add_fact(
        "table",
        json!({"location": table.location, "columns": columns, "gaps": gaps, "sql": statements}),
    );
    screen.show(shown)?;
    let columns = Vec::from_iter(columns.iter().map(|(name, kind)| format!("{name} {kind}")));
    let mut lines = Vec::from_iter(table.location.iter().map(|location| format!("Location: {location}")));
    lines.extend((!columns.is_empty()).then(|| format!("Columns: {}", columns.join(", "))));
    lines.extend(gaps.iter().map(|gap| format!("Gap: {gap}")));
    lines.push("To query it in DuckDB:".into());
    Ok(lines.into_iter().chain(statements).try_for_each(|line| screen.tell(visible(&line).to_string()))?)
}

/// One on each line.
fn statements(listing: &TableListing, table: &TableReport) -> Vec<String> {
    let quoted = |text: &str| format!("'{}'", text.replace('\'', "''"));
    let location = table.location.as_deref().unwrap_or_default();
    let cloud = [("s3:", "s3"), ("gs:", "gcs"), ("abfss:", "azure")]
        .into_iter()
        .find(|it| location.starts_with(it.0));
    let mut lines = Vec::from_iter(
        cloud.map(|(_, kind)| format!("/* DuckDB needs a secret of TYPE {kind} for the bucket. */")),
    );
    let Some(catalog) = &listing.catalog else {
        lines.push("/* Without drave.schema.registry.listeners, there is no catalog, and this reads the last snapshot. */".into());
        lines.push(format!("SELECT * FROM iceberg_scan({}) LIMIT 10;", quoted(location)));
        return lines;
    };
    let mut options = format!("TYPE iceberg, ENDPOINT {}, AUTHORIZATION_TYPE 'none'", quoted(catalog));
    if listing.needs_login {
        lines.push(
            "/* With single sign-on, the header is 'Bearer TOKEN'. Get it with `drave login --print-token`. */"
                .into(),
        );
        options += ", EXTRA_HTTP_HEADERS MAP {'Authorization': 'Basic ' || to_base64('USER:PASSWORD'::BLOB)}";
    }
    let namespace = if table.phase == TablePhase::On { CURRENT_NAMESPACE } else { SNAPSHOT_NAMESPACE };
    lines.push(format!("ATTACH IF NOT EXISTS '' AS drave ({options});"));
    lines.push(format!("SELECT * FROM drave.{namespace}.\"{}\" LIMIT 10;", table.name.replace('"', "\"\"")));
    lines
}

async fn create(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    topic: &str,
    value: Option<String>,
) -> Result<(), CommandError> {
    cluster.topics(&[topic.to_owned()]).await?;
    let present = list(cluster, Some(topic)).await?.tables.into_iter().find_map(|table| table.value);
    let value = match value.or(present) {
        Some(value) => value,
        None if has_subject(cluster, topic).await => "schema".into(),
        None => {
            screen.tell(format!(
                "there is no subject {topic}-value: for records with schemas, use --value schema"
            ))?;
            "text".into()
        }
    };
    screen.announce(&format!("Keep the records of topic {topic} in a table, with {TABLE_VALUE}={value}?"))?;
    cluster.set_configs(ConfigOwner::Topic, topic, &[(TABLE_VALUE.into(), value.clone())], &[]).await?;
    screen.on_interrupt("the table is turned on; see `drave table show`");
    let deadline = Instant::now() + PATIENCE;
    loop {
        let listing = list(cluster, Some(topic)).await?;
        let table = listing.tables.iter().find(|table| table.phase == TablePhase::On);
        if table.and_then(|it| it.progress.as_ref()).is_some() {
            let next = format!("`drave table sql {topic}` prints a query");
            return Ok(screen.tell(format!("topic {topic} has a table, with {TABLE_VALUE}={value}; {next}"))?);
        }
        if Instant::now() >= deadline {
            let why = table.and_then(|it| it.failure.as_deref()).unwrap_or("no broker has begun");
            return screen.incomplete(format!(
                "the table is turned on, but does not exist yet: {why}; see `drave status`"
            ));
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn has_subject(cluster: &mut ClusterClient, topic: &str) -> bool {
    let path = format!("/subjects/{}/versions", path_segment(&format!("{topic}-value")));
    let responses = cluster.ask_registry(&[RegistryRequest::new("GET", path, String::new())]).await;
    responses.into_iter().flatten().any(|response| response.is_success())
}

async fn drop_table(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    name: &str,
    yes: bool,
) -> Result<(), CommandError> {
    let listing = look_up(cluster, name).await?;
    let table = find(&listing, name)?;
    let id = table.id.ok_or_else(|| {
        CommandError::Refused(format!(
            "table {name} does not exist yet: run `drave topic set {name} {TABLE_VALUE}=none`"
        ))
    })?;
    let rows =
        table.progress.as_ref().map_or("an unknown number of rows".into(), |it| counted(it.rows, "row"));
    screen.tell(format!("{}: {rows}. Records that the topic no longer has are lost with it.", table.name))?;
    screen.confirm(&format!("Delete table {} and all its files?", table.name), yes)?;
    cluster.tables(&TableRequest::Drop { id }).await?;
    screen.on_interrupt("the brokers continue; `drave table list` shows the table until its files are gone");
    await_deletion(cluster, screen, &table.name, id).await?;
    Ok(screen.tell(format!("dropped table {}", table.name))?)
}

async fn await_deletion(
    cluster: &mut ClusterClient,
    screen: &Screen,
    name: &str,
    id: Uuid,
) -> Result<(), CommandError> {
    let mut progress = matches!(screen, Screen::Terminal(_)).then(Progress::without_hint);
    let (mut last, mut changed_at) = (None, Instant::now());
    while let Some(table) =
        list(cluster, Some(name)).await?.tables.into_iter().find(|table| table.id == Some(id))
    {
        let left = table.progress.map(|it| it.files);
        if std::mem::replace(&mut last, left) != left {
            changed_at = Instant::now();
        }
        if let Some(why) = table.failure.filter(|_| changed_at.elapsed() >= PATIENCE) {
            return Err(CommandError::Refused(format!(
                "table {name} is dropped, but its files remain: {why}. The brokers keep trying; see `drave status`"
            )));
        }
        if let Some((progress, left)) = progress.as_mut().zip(left) {
            progress.show_line(&format!("deleting {}", counted(left, "file")))?;
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(progress.map_or(Ok(()), Progress::end)?)
}
