//! Registers, configures and deletes schemas.

use super::input::{format_of_file, read_text, unwrapped};
use crate::operations::schemas::registry::{RegistryClient, SchemaName, if_found, setting_of, versions_of};
use crate::terminal::error::CommandError;
use crate::terminal::output::{Table, visible};
use crate::terminal::screen::Screen;
use clap::Args;
use schema::registry::{MAX_BODY_BYTES, RegistryCode, path_segment};
use schema::{SchemaReference, SchemaSource, SchemaType, SubjectVersion};
use serde_json::{Value, json};
use std::path::PathBuf;

#[derive(Clone, Debug, Args)]
pub(crate) struct NewSchemaArgs {
    /// Usually TOPIC-value or TOPIC-key
    subject: String,
    /// The schema file, or - for standard input. The output of drave schema show --output json is accepted too
    file: PathBuf,
    /// avro, protobuf or json. Defaults to the file's extension: .avsc, .proto or .json, which may also hold Avro
    #[arg(long, value_name = "format", value_parser = |name: &str| name.to_uppercase().parse::<SchemaType>())]
    format: Option<SchemaType>,
    /// A schema that this one uses, by its type name, import path or $ref; may be repeated
    #[arg(long = "reference", value_name = "name=subject[@version]", value_parser = reference)]
    references: Vec<SchemaReference>,
    /// Normalizes the schema, so that the order of its attributes does not create a new version
    #[arg(long)]
    normalize: bool,
}

#[derive(Clone, Debug, Args)]
#[command(group(clap::ArgGroup::new("setting").required(true).multiple(true)))]
pub(crate) struct SubjectSettingArgs {
    /// The subject to change
    #[arg(required_unless_present = "global")]
    subject: Option<String>,
    /// Sets the defaults for all subjects
    #[arg(long, conflicts_with = "subject")]
    global: bool,
    /// backward, forward or full, optionally followed by -transitive; or none
    #[arg(long, value_name = "level", group = "setting")]
    compatibility: Option<String>,
    /// strict, or lenient to let JSON schemas add and remove optional properties
    #[arg(long, value_name = "policy", group = "setting")]
    policy: Option<String>,
    /// readwrite, readonly or import. Import mode keeps existing schemas, and refuses ordinary registrations
    #[arg(long, value_name = "mode", group = "setting")]
    mode: Option<String>,
    /// Makes the subject stand for this other one
    #[arg(long, value_name = "subject", group = "setting", conflicts_with = "global")]
    alias: Option<String>,
    /// Returns to the defaults
    #[arg(long, group = "setting", conflicts_with_all = ["compatibility", "policy", "mode", "alias"])]
    reset: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct SchemaDeletionArgs {
    /// A subject with all its versions, or subject@version
    schema: String,
    /// Deletes permanently, so that records with this schema cannot be decoded until it is restored
    #[arg(long)]
    permanent: bool,
    /// Skips the confirmation prompt
    #[arg(short, long)]
    yes: bool,
}

fn reference(text: &str) -> Result<SchemaReference, &'static str> {
    match text.rsplit_once('=').map(|(name, target)| (name, target.parse())) {
        Some((name, Ok(SchemaName::Version(subject, version)))) => {
            Ok(SchemaReference { name: name.into(), subject, version: version.unwrap_or(-1) })
        }
        _ => Err("expected name=subject or name=subject@version"),
    }
}

impl NewSchemaArgs {
    fn body(&self, screen: &mut Screen) -> Result<Value, CommandError> {
        if let Ok(SchemaName::Version(_, Some(_))) = self.subject.parse() {
            return Err(CommandError::Usage(
                "the registry assigns the version: name only the subject".into(),
            ));
        }
        let unknown_format = || CommandError::Usage("add --format avro, protobuf or json".into());
        let text = read_text(&self.file, MAX_BODY_BYTES, screen)?;
        let kind = self.format.or_else(|| format_of_file(&self.file, &text));
        let mut source = match unwrapped(&text)? {
            Some(source) => {
                let format = source.kind.name();
                screen
                    .tell(format!("The input is a registry's response; using the {format} schema in it."))?;
                source
            }
            None => SchemaSource { kind: kind.ok_or_else(unknown_format)?, text, ..SchemaSource::default() },
        };
        let kept =
            source.references.iter().filter(|it| self.references.iter().all(|own| own.name != it.name));
        source.references = kept.chain(&self.references).cloned().collect();
        Ok(json!(SubjectVersion::from(source)))
    }

    pub async fn add(
        self,
        registry: &mut RegistryClient<'_>,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        if screen.wants_plan() {
            self.check(registry, screen).await?;
        }
        screen.announce(&format!("Register this schema in subject {}?", self.subject))?;
        let target = format!("{}?normalize={}", versions_of(&self.subject), self.normalize);
        let added = registry.call("POST", target, self.body(screen)?).await?;
        let mut table = Table::new(&["subject", "version", "id"]);
        table.push([self.subject.into(), added["version"].clone(), added["id"].clone()]);
        Ok(screen.show(table)?)
    }

    pub async fn check(
        &self,
        registry: &mut RegistryClient<'_>,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        let (versions, subject) = (versions_of(&self.subject), visible(&self.subject));
        let target = format!("/compatibility{versions}?verbose=true&normalize={}", self.normalize);
        let verdict = registry.call("POST", target, self.body(screen)?).await?;
        if verdict["is_compatible"] != true {
            let findings = verdict["messages"].as_array().into_iter().flatten().filter_map(Value::as_str);
            let findings = String::from_iter(findings.map(|finding| format!("\n  {}", visible(finding))));
            return Err(CommandError::Refused(format!(
                "the schema is incompatible with subject {subject}:{findings}"
            )));
        }
        Ok(screen.tell(match if_found(registry.get::<Value>(versions).await)? {
            Some(_) => format!("The schema is compatible with subject {subject}."),
            None => format!("The schema is valid. Subject {subject} does not exist yet."),
        })?)
    }
}

impl SubjectSettingArgs {
    async fn check_subject(
        &self,
        subject: &str,
        registry: &mut RegistryClient<'_>,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        let name = self.alias.as_deref().unwrap_or(subject);
        if name.is_empty() {
            return Ok(());
        }
        if let Some(target) = registry.alias_target(name).await? {
            let why = format!("subject {name} is an alias of {target}: name that subject instead");
            return Err(CommandError::Refused(visible(&why)));
        }
        if if_found(registry.get::<Value>(versions_of(name)).await)?.is_none() {
            screen.warn(format!("warning: subject {} has no schema yet", visible(name)))?;
        }
        Ok(())
    }

    pub async fn set(
        self,
        registry: &mut RegistryClient<'_>,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        let subject = self.subject.as_deref();
        if let Some(subject) = subject.filter(|_| !self.reset) {
            self.check_subject(subject, registry, screen).await?;
        }
        screen.announce(&format!("Change the settings of {}?", subject.unwrap_or("the registry")))?;
        let [level, policy, mode] =
            [self.compatibility, self.policy, self.mode].map(|it| Some(it?.to_uppercase().replace('-', "_")));
        let mut changes = [
            ("mode", "mode", mode),
            ("config", "alias", self.alias),
            ("config", "compatibility", level),
            ("config", "compatibilityPolicy", policy),
        ];
        // A read-only subject refuses other changes.
        changes.sort_by_key(|(.., value)| value.as_ref().is_some_and(|value| value.starts_with("READONLY")));
        for (kind, name, value) in changes {
            match value {
                Some(value) => drop(
                    registry
                        .call("PUT", setting_of(kind, subject) + "?force=true", json!({ name: value }))
                        .await?,
                ),
                None if self.reset => {
                    match registry.call("DELETE", setting_of(kind, subject), Value::Null).await {
                        // Karapace cannot change modes, so it has none to reset.
                        Err(CommandError::Registry(it))
                            if kind == "mode" && it.is(RegistryCode::WrongMethod) => {}
                        outcome => drop(if_found(outcome)?),
                    }
                }
                None => {}
            }
        }
        Ok(())
    }
}

impl SchemaDeletionArgs {
    pub async fn delete(
        self,
        registry: &mut RegistryClient<'_>,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        let Ok(name) = self.schema.parse();
        let (target, what) = match &name {
            SchemaName::Version(subject, _) if *subject != self.schema => {
                let number = registry.find(&name).await?.version.unwrap_or_default();
                (
                    format!("{}/{number}", versions_of(subject)),
                    format!("version {number} of subject {subject}"),
                )
            }
            _ => {
                let count =
                    registry.get::<Vec<i32>>(versions_of(&self.schema) + "?deleted=true").await?.len();
                (
                    format!("/subjects/{}", path_segment(&self.schema)),
                    format!("subject {} with all its versions ({count})", self.schema),
                )
            }
        };
        let question = if self.permanent {
            format!(
                "Delete {what} permanently? The registry keeps no copy, and does not check whether records use it. \
                 Unless another subject has the same schema, such records cannot be decoded until you restore it: \
                 save it first with drave schema export."
            )
        } else {
            format!("Delete {what}? Records that use it can still be decoded, but fail schema validation.")
        };
        screen.confirm(&visible(&question), self.yes)?;
        let permanent = format!("{target}?permanent=true");
        if self.permanent {
            // A refusal, as for a protected topic, must come before the soft deletion.
            match registry.call("DELETE", permanent.clone(), Value::Null).await {
                Err(CommandError::Registry(it))
                    if it.is(RegistryCode::SubjectNotSoftDeleted)
                        || it.is(RegistryCode::VersionNotSoftDeleted) => {}
                outcome => return outcome.map(drop),
            }
        }
        match registry.call("DELETE", target, Value::Null).await {
            Err(CommandError::Registry(it))
                if it.is(RegistryCode::SubjectSoftDeleted) || it.is(RegistryCode::VersionSoftDeleted) => {}
            outcome => drop(outcome?),
        }
        if self.permanent {
            let outcome = registry.call("DELETE", permanent, Value::Null).await;
            outcome.map_err(|error| error.with_advice("it is only soft-deleted".into()))?;
        }
        Ok(())
    }
}
