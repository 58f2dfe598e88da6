//! The audit events of the schema registry.

use common::audit::{AuditEvent, AuditKind, AuditOutcome, AuditedClient};
use host::acls::Denial;
use schema::registry::{RegistryError, RegistryRequest, RegistryResponse};
use serde_json::{Value, json};
use std::sync::Arc;

const REQUEST: &str = "SchemaRegistry";
/// The fields of the requests that change a configuration or a mode.
const SETTINGS: [&str; 12] = [
    "alias",
    "compatibility",
    "compatibilityGroup",
    "compatibilityLevel",
    "compatibilityPolicy",
    "defaultMetadata",
    "defaultRuleSet",
    "mode",
    "normalize",
    "overrideMetadata",
    "overrideRuleSet",
    "validateFields",
];

fn resource(request: &RegistryRequest) -> String {
    request.subject().map_or_else(|| "Registry:global".into(), |subject| format!("Subject:{subject}"))
}

/// A request is decided several times, and a list checks many permissions, so only the response shows a denial.
pub(super) fn log_denial(client: Arc<AuditedClient>, request: &RegistryRequest, response: &RegistryResponse) {
    let error = serde_json::from_str::<RegistryError>(&response.body);
    // Clients choose the length of these texts.
    let why = &error.map(|error| format!("{:.1000}", error.message)).unwrap_or_default();
    let operation = &format!("{:.10}", request.method);
    let action = format_args!("{operation} {:.1000}", request.target);
    Denial { client, request: REQUEST, operation, resource: resource(request), action, why }.log();
}

/// Records a change around `work`. Schemas and their rules can contain secrets, so the event omits them.
pub(super) async fn record_change(
    client: &Arc<AuditedClient>,
    request: &RegistryRequest,
    work: impl Future<Output = Result<RegistryResponse, RegistryError>>,
) -> Result<RegistryResponse, RegistryError> {
    let mut details = json!({ "method": request.method, "path": request.target });
    let body: Value = serde_json::from_str(&request.body).unwrap_or_default();
    for name in SETTINGS {
        match &body[name] {
            Value::Null => {}
            Value::Object(_) | Value::Array(_) => details[name] = "[hidden]".into(),
            value => details[name] = value.clone(),
        }
    }
    let (client, resource) = (client.clone(), Some(resource(request)));
    let mut change =
        AuditEvent { kind: AuditKind::Change, client, request: REQUEST.into(), resource, details }.begin();
    let outcome = work.await;
    let response = outcome.clone().unwrap_or_else(Into::into);
    let body: Value = serde_json::from_str(&response.body).unwrap_or_default();
    if let Some(id) = body["id"].as_i64() {
        change.add_detail("schema_id", id);
    }
    change.finish(&match response.status {
        200..300 => AuditOutcome::Success,
        // The write may have timed out.
        500.. => AuditOutcome::Unknown,
        _ => AuditOutcome::failure(&body["error_code"]),
    });
    outcome
}
