//! The private call with which brokers keep transactions atomic.

use crate::api::context::Context;
use crate::api::private_calls::CallResult;
use crate::services::transactions::transaction_calls::TransactionCall;
use host::private_call::Encoded;

pub(in crate::api) async fn serve(cx: &Context, call: TransactionCall) -> CallResult<Encoded> {
    Ok(Encoded(cx.node.services.transaction_calls.serve(call).await?))
}
