//! The private calls of the schema registry.

use super::audit::audited_client;
use super::context::Context;
use super::private_calls::CallResult;
use crate::services::schemas::{SchemaLogChunk, SchemaLogPosition, UserRequest};
use host::private_call::WithBatches;
use schema::registry::{RegistryRequest, RegistryResponse};

pub(super) async fn serve(cx: &Context, request: RegistryRequest) -> CallResult<RegistryResponse> {
    Ok(cx.node.services.schemas.serve_from(request, super::present_user(&cx.peer), audited_client(cx)).await)
}

pub(super) async fn write(cx: &Context, request: UserRequest) -> CallResult<RegistryResponse> {
    Ok(cx.node.services.schemas.write(&request).await?)
}

pub(super) async fn read_log(
    cx: &Context,
    from: SchemaLogPosition,
) -> CallResult<WithBatches<SchemaLogChunk>> {
    let chunk = cx.node.services.schemas.read_log(from).await?;
    let batches = chunk.batches.clone();
    Ok(WithBatches(chunk, batches))
}
