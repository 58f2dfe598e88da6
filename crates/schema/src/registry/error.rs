//! The errors of the REST API.

use super::RegistryResponse;
use crate::SchemaError;
use serde::{Deserialize, Serialize};

/// The first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegistryCode {
    BadRequest = 400,
    Unauthorized = 401,
    UnknownPath = 404,
    WrongMethod = 405,
    Incompatible = 409,
    WrongContentType = 415,
    Forbidden = 40301,
    UnknownSubject = 40401,
    UnknownVersion = 40402,
    UnknownSchema = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    NoConfig = 40408,
    NoMode = 40409,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidCompatibility = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    SchemaTooLarge = 42209,
    Store = 50001,
    Timeout = 50002,
    Forwarding = 50003,
    NoLeader = 50004,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct RegistryError {
    pub error_code: u32,
    pub message: String,
}

impl RegistryCode {
    pub fn because(self, why: impl ToString) -> RegistryError {
        RegistryError { error_code: self as u32, message: why.to_string() }
    }
}

impl RegistryError {
    pub fn is(&self, code: RegistryCode) -> bool {
        self.error_code == code as u32
    }

    pub fn status(&self) -> u16 {
        (if self.error_code < 1000 { self.error_code } else { self.error_code / 100 }) as u16
    }
}

impl From<SchemaError> for RegistryError {
    fn from(error: SchemaError) -> RegistryError {
        RegistryCode::InvalidSchema.because(format!("Invalid schema: {error}"))
    }
}

impl From<RegistryError> for RegistryResponse {
    fn from(error: RegistryError) -> RegistryResponse {
        RegistryResponse { status: error.status(), body: serde_json::to_string(&error).unwrap_or_default() }
    }
}
