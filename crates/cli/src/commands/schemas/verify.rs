//! `drave schema verify`

use crate::operations::schemas::registry::{PAGE, RegistryArgs, RegistryClient, setting_of};
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::progress::Progress;
use crate::terminal::screen::Screen;
use clap::Args;
use futures_util::future::join;
use schema::{SchemaSource, SubjectVersion};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

const MISSING: &str = "missing";
const UNKNOWN_HIGHEST_ID: &str = "warning: the highest ids were not compared, because a registry does not reveal its own or \
    has no readable schema; this registry may assign an id that the other one has used";

#[derive(Clone, Debug, Args)]
pub(crate) struct SchemaVerificationArgs {
    /// The URL of the other registry
    #[arg(long, value_name = "url")]
    against: String,
    /// A file with the other registry's credentials and truststore. Defaults to the client properties
    #[arg(long, value_name = "client.properties")]
    against_config: Option<PathBuf>,
}

/// In each pair, this registry comes before the other one.
struct RegistryComparison<'a> {
    registries: [RegistryClient<'a>; 2],
    /// The kind of thing that differs, its name, and its state in both registries.
    differences: Vec<[String; 4]>,
    global_modes: [Option<String>; 2],
    /// Of the subjects that both registries have.
    ids: BTreeSet<i32>,
    versions: usize,
    has_highest_ids: bool,
}

impl SchemaVerificationArgs {
    pub async fn verify(
        &self,
        registry: &RegistryArgs,
        target: &ClusterArgs,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        let (own, other) = registry.with_other(&self.against, self.against_config.as_deref(), target).await?;
        let mut cluster;
        let own = match &own {
            Some(http) => RegistryClient::Http(http),
            None => {
                cluster = target.connect().await?;
                RegistryClient::Cluster(&mut cluster)
            }
        };
        let mut comparison = RegistryComparison {
            registries: [own, RegistryClient::Http(&other)],
            differences: vec![],
            global_modes: [None, None],
            ids: BTreeSet::new(),
            versions: 0,
            has_highest_ids: false,
        };
        let mut progress = Progress::without_hint();
        let outcome = comparison.compare(&mut progress).await;
        progress.end()?;
        let RegistryComparison { differences, ids, versions, has_highest_ids, .. } = comparison;
        let count = differences.len();
        if count > 0 {
            let mut table = Table::new(&["kind", "name", "here", "other"]);
            differences.into_iter().for_each(|row| table.push(row.map(Value::from)));
            screen.show(table)?;
        }
        let subjects = outcome.map_err(|error| error.with_advice("the comparison is incomplete".into()))?;
        if !has_highest_ids {
            screen.warn(String::from(UNKNOWN_HIGHEST_ID))?;
        }
        let scope = format!("subjects: {subjects}, versions: {versions}, ids: {}", ids.len());
        if count > 0 {
            return Err(CommandError::Refused(format!("differences from {other}: {count} ({scope})")));
        }
        Ok(screen.tell(format!("the registry agrees with {other} ({scope})"))?)
    }
}

impl RegistryComparison<'_> {
    /// Returns the number of subjects.
    async fn compare(&mut self, progress: &mut Progress) -> Result<usize, CommandError> {
        let mut listed: [BTreeSet<String>; 2] = Default::default();
        let mut subjects = BTreeSet::<String>::new();
        for (side, registry) in self.registries.iter_mut().enumerate() {
            listed[side] = on_side(side, registry.get("/subjects?deleted=true".into()).await)?;
            let configured: BTreeSet<String> =
                on_side(side, registry.get("/subjects?configured=true".into()).await)?;
            subjects.extend(&listed[side] | &configured);
        }
        self.global_modes = self.ask_both(async |it| it.mode(None).await).await?.map(Option::flatten);
        self.note("setting", "mode".into(), self.global_modes.clone());
        let configs = self.ask_both(async |it| it.get(setting_of("config", None)).await).await?;
        self.compare_config(None, configs);
        let subjects = Vec::from_iter(subjects.iter().map(String::as_str));
        for (nth, page) in subjects.chunks(PAGE).enumerate() {
            progress.show_line(&format!("comparing subject {} of {}", nth * PAGE + 1, subjects.len()))?;
            self.compare_subjects(page, &listed).await?;
        }
        let ids = Vec::from_iter(self.ids.iter().copied());
        for (nth, page) in ids.chunks(PAGE).enumerate() {
            progress.show_line(&format!("comparing id {} of {}", nth * PAGE + 1, ids.len()))?;
            let targets = Vec::from_iter(page.iter().map(|id| format!("/schemas/ids/{id}")));
            let pairs = self.ask_about_each(async |it| it.get_each(targets.clone()).await).await?;
            for (id, pair) in page.iter().zip(pairs) {
                self.compare_schemas("id", id.to_string(), pair).await?;
            }
        }
        self.compare_highest_ids().await?;
        Ok(subjects.len())
    }

    /// `listed` has the subjects with versions.
    async fn compare_subjects(
        &mut self,
        subjects: &[&str],
        listed: &[BTreeSet<String>; 2],
    ) -> Result<(), CommandError> {
        let sides = |subject: &str| listed.each_ref().map(|names| names.contains(subject));
        let common =
            Vec::from_iter(subjects.iter().copied().filter(|subject| sides(subject) == [true, true]));
        let mut versions =
            self.ask_about_each(async |it| it.versions_of_each(&common).await).await?.into_iter();
        let configs = self.ask_about_each(async |it| it.setting_of_each("config", subjects).await).await?;
        let modes = self.ask_about_each(async |it| it.mode_of_each(subjects).await).await?;
        for ((&subject, configs), modes) in subjects.iter().zip(configs).zip(modes) {
            match sides(subject) {
                [true, true] => self.compare_versions(subject, versions.next().unwrap_or_default()).await?,
                sides => self.note("subject", subject.into(), sides.map(|has| has.then(|| "present".into()))),
            }
            self.compare_config(Some(subject), configs);
            self.compare_mode(subject, modes.map(Option::flatten));
        }
        Ok(())
    }

    async fn compare_versions(
        &mut self,
        subject: &str,
        versions: [Option<Vec<SubjectVersion>>; 2],
    ) -> Result<(), CommandError> {
        let mut pairs: BTreeMap<i32, [Option<SubjectVersion>; 2]> = BTreeMap::new();
        for (side, versions) in versions.into_iter().enumerate() {
            for version in versions.into_iter().flatten() {
                self.ids.extend(version.id);
                let pair = pairs.entry(version.version.unwrap_or_default()).or_default();
                pair[side] = Some(version);
            }
        }
        self.versions += pairs.len();
        for (number, pair) in pairs {
            let (name, states) =
                (format!("{subject}@{number}"), pair.each_ref().map(|it| it.as_ref().map(state)));
            if states[0] == states[1] {
                self.compare_schemas("version", name, pair).await?;
            } else {
                self.note("version", name, states);
            }
        }
        Ok(())
    }

    async fn compare_schemas(
        &mut self,
        kind: &str,
        name: String,
        pair: [Option<SubjectVersion>; 2],
    ) -> Result<(), CommandError> {
        let states = match pair {
            [Some(own), Some(other)] => match differing_part(&own, &other) {
                None if own.schema == other.schema || self.is_same_schema([own, other]).await? => {
                    return Ok(());
                }
                None => ["one schema", "another schema"].map(|state| Some(state.to_owned())),
                Some(states) => states.map(Some),
            },
            pair => pair.map(|it| it.map(|_| "present".to_owned())),
        };
        self.note(kind, name, states);
        Ok(())
    }

    /// Registries print the same schema in different ways.
    async fn is_same_schema(&mut self, pair: [SubjectVersion; 2]) -> Result<bool, CommandError> {
        let mut parsed = vec![];
        for (side, (registry, schema)) in self.registries.iter_mut().zip(pair).enumerate() {
            parsed.extend(answer(side, registry.parse(schema).await)?);
        }
        Ok(matches!(&parsed[..], [own, other] if own.matches(other)))
    }

    fn compare_config(&mut self, subject: Option<&str>, configs: [Option<Map<String, Value>>; 2]) {
        let configs = configs.map(Option::unwrap_or_default);
        for key in BTreeSet::from_iter(configs.iter().flat_map(Map::keys)) {
            // A subject's `false` overrides the global setting, so only the global one is the same as none.
            let is_set = |it: &&Value| !it.is_null() && **it != "" && (subject.is_some() || **it != false);
            let shown = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let values = configs.each_ref().map(|config| config.get(key).filter(is_set).map(shown));
            let name = subject.map_or(key.clone(), |subject| format!("{key} of {subject}"));
            self.note("setting", name, values);
        }
    }

    /// Compares the modes in effect, because some registries answer with the global mode for a subject that has none.
    fn compare_mode(&mut self, subject: &str, own_modes: [Option<String>; 2]) {
        let modes = [0, 1].map(|side| own_modes[side].clone().or(self.global_modes[side].clone()));
        if modes != self.global_modes {
            self.note("setting", format!("mode of {subject}"), modes);
        }
    }

    /// A lower id here would be assigned a second time. The API reveals it only together with a schema.
    async fn compare_highest_ids(&mut self) -> Result<(), CommandError> {
        let Some(id) = self.ids.first().copied() else { return Ok(()) };
        let found = self
            .ask_both(async |it| it.get::<Value>(format!("/schemas/ids/{id}?fetchMaxId=true")).await)
            .await?;
        let highest = found.map(|it| it.and_then(|it| it["maxId"].as_i64()));
        self.has_highest_ids = highest.iter().all(Option::is_some);
        if let [Some(own), Some(other)] = highest
            && own < other
        {
            self.note("id", "highest".into(), [own, other].map(|id| Some(id.to_string())));
        }
        Ok(())
    }

    /// `None` stands for something that a registry lacks.
    async fn ask_both<T>(
        &mut self,
        query: impl AsyncFn(&mut RegistryClient<'_>) -> Result<T, CommandError>,
    ) -> Result<[Option<T>; 2], CommandError> {
        let [own, other] = &mut self.registries;
        let (own, other) = join(query(own), query(other)).await;
        Ok([answer(0, own)?, answer(1, other)?])
    }

    /// Like [`RegistryComparison::ask_both`], for a query with an answer for each of several things.
    async fn ask_about_each<T>(
        &mut self,
        query: impl AsyncFn(&mut RegistryClient<'_>) -> Result<Vec<Result<T, CommandError>>, CommandError>,
    ) -> Result<Vec<[Option<T>; 2]>, CommandError> {
        let [own, other] = &mut self.registries;
        let (own, other) = join(query(own), query(other)).await;
        let pairs = on_side(0, own)?.into_iter().zip(on_side(1, other)?);
        pairs.map(|(own, other)| Ok([answer(0, own)?, answer(1, other)?])).collect()
    }

    /// Records the states if they differ.
    fn note(&mut self, kind: &str, name: String, states: [Option<String>; 2]) {
        if states[0] != states[1] {
            let [own, other] = states.map(|state| state.unwrap_or_else(|| MISSING.into()));
            self.differences.push([kind.into(), name, own, other]);
        }
    }
}

fn state(version: &SubjectVersion) -> String {
    let deletion = if version.deleted == Some(true) { ", soft-deleted" } else { "" };
    format!("id {}{deletion}", version.id.unwrap_or_default())
}

/// The first difference beside the text. Older registries have no GUIDs.
fn differing_part(own: &SubjectVersion, other: &SubjectVersion) -> Option<[String; 2]> {
    let has_guids = own.guid.is_some() && other.guid.is_some();
    let parts = |schema: &SubjectVersion| {
        let SchemaSource { kind, references, metadata, rule_set, .. } =
            schema.clone().into_source().unwrap_or_default();
        let references = references.iter().map(|it| format!("{}={}@{}", it.name, it.subject, it.version));
        [
            format!("format {}", kind.name()),
            format!("references [{}]", Vec::from_iter(BTreeSet::from_iter(references)).join(", ")),
            format!("metadata {}", metadata.unwrap_or_default()),
            format!("rules {}", rule_set.unwrap_or_default()),
            format!("GUID {}", schema.guid.filter(|_| has_guids).unwrap_or_default()),
        ]
    };
    parts(own).into_iter().zip(parts(other)).find(|(own, other)| own != other).map(Into::into)
}

/// `None` for something that the registry lacks, or for a name or schema that it considers invalid.
fn answer<T>(side: usize, outcome: Result<T, CommandError>) -> Result<Option<T>, CommandError> {
    match outcome {
        Err(CommandError::Registry(error)) if [404, 422].contains(&error.status()) => Ok(None),
        outcome => on_side(side, outcome).map(Some),
    }
}

fn on_side<T>(side: usize, outcome: Result<T, CommandError>) -> Result<T, CommandError> {
    let source =
        ["this error comes from the registry being verified", "this error comes from the other registry"];
    outcome.map_err(|error| error.with_advice(source[side].into()))
}
