//! The schema registry and schema validation.

mod registry;
