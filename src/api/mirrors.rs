//! The private calls of mirrors.

use super::configs::requester;
use super::context::Context;
use super::private_calls::CallResult;
use crate::services::mirror::{self, LedPositions, LocalChunk, PositionsRequest, RecordsRequest};
use crate::services::private_call::WithBatches;
use common::mirror::{MirrorReport, MirrorRequest};

pub(super) fn is_change(request: &MirrorRequest) -> bool {
    !matches!(request, MirrorRequest::Describe | MirrorRequest::Show(_))
}

pub(super) async fn serve(cx: &Context, request: MirrorRequest) -> CallResult<MirrorReport> {
    Ok(mirror::serve(&cx.node.services.mirrors, request, requester(cx)).await)
}

pub(super) async fn positions(cx: &Context, request: PositionsRequest) -> CallResult<LedPositions> {
    Ok(mirror::local_positions(&cx.node.services.mirrors, &request.0))
}

pub(super) async fn records(cx: &Context, request: RecordsRequest) -> CallResult<WithBatches<LocalChunk>> {
    let chunk = request.serve(&cx.node.services.broker).await?;
    let batches = chunk.batches.clone();
    Ok(WithBatches(chunk, batches))
}
