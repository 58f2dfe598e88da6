//! `drave schema`

mod change;
mod export;
mod import;
mod input;
mod rehearsal;
mod show;
mod steps;
mod verify;

use crate::operations::schemas::registry::{RegistryArgs, RegistryClient, SchemaName};
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::screen::{Screen, name_registry};
use change::{NewSchemaArgs, SchemaDeletionArgs, SubjectSettingArgs};
use clap::{Args, Subcommand};
use client::ClusterClient;
use std::path::PathBuf;
use verify::SchemaVerificationArgs;

#[derive(Clone, Debug, Args)]
pub struct SchemaArgs {
    #[command(subcommand)]
    action: SchemaAction,
    #[command(flatten)]
    registry: RegistryArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum SchemaAction {
    /// Lists the subjects, or the versions and settings of one subject
    List {
        /// Lists the versions of this subject instead
        subject: Option<String>,
        /// Lists the soft-deleted subjects instead
        #[arg(long, conflicts_with = "subject")]
        deleted: bool,
    },
    /// Prints a schema
    Show {
        /// A subject, subject@version, an id or a GUID
        schema: SchemaName,
        /// Lists its Protobuf messages or Avro union branches instead, as drave produce --message takes them
        #[arg(long)]
        types: bool,
    },
    /// Registers a schema as the next version of a subject
    Add(NewSchemaArgs),
    /// Exits successfully if a schema is compatible with a subject, without registering it
    Check(NewSchemaArgs),
    /// Compares two schemas, or a version with the one before it
    Diff {
        /// A subject, subject@version, an id or a GUID
        schema: SchemaName,
        /// The newer schema. Without it, the first one is compared with its previous version
        newer: Option<SchemaName>,
    },
    /// Sets the compatibility level or the mode of a subject, or their defaults
    Set(SubjectSettingArgs),
    /// Soft-deletes a subject or a version. Its records can still be decoded
    Delete(SchemaDeletionArgs),
    /// Prints all schemas with their ids, versions and settings, as JSON lines
    Export,
    /// Imports the output of drave schema export, with the same ids and versions
    Import {
        /// The file, or - for standard input
        file: PathBuf,
    },
    /// Compares every subject, version, id and setting with another registry, and exits with 1 if they differ
    Verify(SchemaVerificationArgs),
}

impl SchemaArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let mut screen = Screen::Terminal(self.cluster.output);
        if let SchemaAction::Verify(args) = &self.action {
            return args.verify(&self.registry, &self.cluster, &mut screen).await;
        }
        match self.registry.http(&self.cluster, &screen).await? {
            Some(http) => {
                name_registry(self.registry.name(&http, &self.cluster));
                self.action.perform(&mut RegistryClient::Http(&http), &mut screen).await
            }
            None => {
                let mut cluster = self.cluster.connect().await?;
                self.perform(&mut cluster, &mut screen).await
            }
        }
    }

    pub(crate) async fn perform(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        let http = self.registry.http(&self.cluster, screen).await?;
        self.action.perform(&mut RegistryClient::new(http.as_ref(), cluster), screen).await
    }
}

impl SchemaAction {
    async fn perform(
        self,
        registry: &mut RegistryClient<'_>,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        match self {
            SchemaAction::List { subject: Some(subject), .. } => {
                Ok(screen.show(show::versions(registry, &subject).await?)?)
            }
            SchemaAction::List { deleted: true, .. } => {
                Ok(screen.show(show::deleted_subjects(registry).await?)?)
            }
            SchemaAction::List { .. } => Ok(screen.show(show::subjects(registry).await?)?),
            SchemaAction::Show { schema, types: true } => {
                Ok(screen.show(show::types(registry, &schema).await?)?)
            }
            SchemaAction::Show { schema, .. } => show::schema(registry.find(&schema).await?, screen),
            SchemaAction::Diff { schema, newer } => {
                show::difference(registry, &schema, newer.as_ref(), screen).await
            }
            SchemaAction::Add(args) => args.add(registry, screen).await,
            SchemaAction::Check(args) => args.check(registry, screen).await,
            SchemaAction::Set(args) => args.set(registry, screen).await,
            SchemaAction::Delete(args) => args.delete(registry, screen).await,
            SchemaAction::Export => export::export(registry, screen).await,
            SchemaAction::Import { file } => import::import(registry, &file, screen).await,
            // Only the console gets here, and its users must not make the broker connect to an address.
            SchemaAction::Verify(_) => screen.need_terminal(),
        }
    }
}
