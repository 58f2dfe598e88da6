//! The schema registry and schema validation.

mod commands;
mod other_projects;
mod registry;
