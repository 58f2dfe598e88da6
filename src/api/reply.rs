//! Converts the result of a handler to a response frame.

use super::context::Envelope;
use super::response_fields::ResponseFields;
use common::metrics::{ParkedTimer, RequestTimer};
use common::seam::PLEASE_REPORT;
use common::types::ErrorCode;
use futures_util::future::{BoxFuture, FutureExt};
use kafka_protocol::protocol::{Encodable, HeaderVersion, Message, StrBytes};
use std::future::Future;
use std::time::Duration;
use transport::wire::codec::{self, EncodeError};
use transport::wire::response::{Outgoing, ResponseFrame};

/// The result of a handler.
pub enum ApiReply<T> {
    Now(T),
    /// The request has taken effect, and its response waits, for example for replicas.
    Later(BoxFuture<'static, T>),
    /// Like `Later`, but `None` closes the connection.
    LaterOrClose(BoxFuture<'static, Option<T>>),
    /// Encoded and counted by the handler: Fetch, whose records are file ranges.
    Encoded(Outgoing),
    /// The client expects no response.
    Nothing,
    Close(&'static str),
    /// The connection closes after this response. The reason is logged.
    Last(T, &'static str),
}

/// The outcome of a handler. An error means that the request failed as a whole.
pub type Handled<T> = Result<ApiReply<T>, ErrorCode>;

impl<T: Send + 'static> ApiReply<T> {
    /// Runs `work` up to its first wait, so that requests take effect in order. The rest runs while later requests are
    /// read.
    pub async fn of(work: impl Future<Output = T> + Send + 'static) -> ApiReply<T> {
        let mut work = work.boxed();
        match std::future::poll_fn(|cx| std::task::Poll::Ready(work.poll_unpin(cx))).await {
            std::task::Poll::Ready(response) => ApiReply::Now(response),
            std::task::Poll::Pending => ApiReply::Later(work),
        }
    }

    /// Like [`ApiReply::of`]. `None` closes a connection that the producer has replaced.
    pub(crate) async fn unless_replaced(
        work: impl Future<Output = Option<T>> + Send + 'static,
    ) -> ApiReply<T> {
        match ApiReply::of(work).await {
            ApiReply::Now(Some(response)) => ApiReply::Now(response),
            ApiReply::Later(work) => ApiReply::LaterOrClose(work),
            _ => ApiReply::Close("the producer may have repeated the request on a newer connection"),
        }
    }
}

impl<T> ApiReply<T>
where
    T: Message + Encodable + HeaderVersion + ResponseFields + Send + 'static,
{
    pub(super) fn outgoing(self, envelope: Envelope, timer: RequestTimer) -> Outgoing {
        self.throttled(None, envelope, timer)
    }

    /// Like `outgoing`, and tells the client how long to wait because of its quotas. The handler of an encoded response
    /// has done so.
    pub(super) fn throttled(
        self,
        wait: Option<Duration>,
        envelope: Envelope,
        timer: RequestTimer,
    ) -> Outgoing {
        let ms = wait.map(|wait| i32::try_from(wait.as_millis()).unwrap_or(i32::MAX));
        let tell = move |response: &mut T| {
            if let Some(ms) = ms {
                response.set_throttle_time(ms);
            }
        };
        let now = |timer, mut response: T| {
            tell(&mut response);
            answered(timer, &response);
            encode(envelope, &response)
        };
        let later = move |timer, mut response: T| {
            tell(&mut response);
            parked_frame(envelope, timer, &response)
        };
        match self {
            ApiReply::Now(response) => now(timer, response),
            ApiReply::Later(response) => {
                let timer = timer.park();
                Outgoing::Later(Box::pin(async move { later(timer, response.await) }))
            }
            ApiReply::LaterOrClose(response) => {
                let timer = timer.park();
                Outgoing::Later(Box::pin(async move {
                    response.await.map(|it| later(timer, it)).unwrap_or_default()
                }))
            }
            ApiReply::Encoded(outgoing) => outgoing,
            ApiReply::Nothing => {
                timer.answered();
                Outgoing::Nothing
            }
            ApiReply::Close(reason) => Outgoing::Close(reason),
            ApiReply::Last(response, reason) => {
                Outgoing::Group(vec![now(timer, response), Outgoing::Close(reason)])
            }
        }
    }
}

/// Counts a request with its errors.
pub(super) fn answered(timer: RequestTimer, response: &impl ResponseFields) {
    response.error_codes(|code| timer.count_error(code));
    timer.answered();
}

/// Encodes a response that has waited, and counts its request.
pub(super) fn parked_frame<T>(envelope: Envelope, timer: ParkedTimer, response: &T) -> ResponseFrame
where
    T: Message + Encodable + HeaderVersion + ResponseFields,
{
    response.error_codes(|code| timer.count_error(code));
    timer.answered();
    frame(envelope, response)
}

/// An error message, truncated to the longest string of the protocol: it may quote text from the client.
pub(super) fn message(mut text: String) -> Option<StrBytes> {
    text.truncate(text.floor_char_boundary(i16::MAX as usize));
    Some(StrBytes::from_string(text))
}

pub(super) fn encode<T: Message + Encodable + HeaderVersion>(envelope: Envelope, response: &T) -> Outgoing {
    now(frame(envelope, response))
}

/// Sends a frame of [`checked`].
pub(super) fn now(frame: ResponseFrame) -> Outgoing {
    if frame.is_empty() { Outgoing::Close("failed to encode the response") } else { Outgoing::Now(frame) }
}

fn frame<T: Message + Encodable + HeaderVersion>(envelope: Envelope, response: &T) -> ResponseFrame {
    checked(codec::encode_response(envelope.correlation_id, envelope.version, response))
}

/// The frame of a response. It is empty if the response could not be encoded. As a parked response, it then closes the
/// connection.
pub(super) fn checked(encoded: Result<ResponseFrame, EncodeError>) -> ResponseFrame {
    encoded.unwrap_or_else(|error| {
        tracing::error!(%error, "failed to encode a response because of a bug; {PLEASE_REPORT}");
        ResponseFrame::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_messages_are_truncated_between_characters() {
        let whole = "x".repeat(i16::MAX as usize);
        assert_eq!(message(whole.clone()).unwrap().as_str(), whole);
        assert_eq!(message(whole.clone() + "y").unwrap().as_str(), whole);
        let cut = message(whole[1..].to_owned() + "é").unwrap();
        assert_eq!(cut.as_str(), &whole[1..], "the last character does not fit");
    }
}
