//! Pauses in which a connection sends its responses, but receives no request.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::{Connection, Source};
use crate::close::CloseReason;
use crate::reader::ReceiveError;
use crate::registry::ShutdownPhase;
use common::quota::disk_turn_within;
use transport::tls::Output;

/// After its timeout of 30 s, a producer would repeat its request on a new connection, which has no debt.
const MAX_DISK_WAIT: Duration = Duration::from_secs(25);

impl Connection {
    /// Holds back the next request until the waiting read is answered. Up to that request's first bytes, the end of the
    /// stream shows a disconnect at once. The rest stays in the socket, where it occupies no memory budget.
    pub(super) async fn wait_behind_read(
        &mut self,
        source: &mut Source<'_>,
        output: Output<'_>,
    ) -> Result<(), CloseReason> {
        let mut begun = pin!(source.reader.await_first_bytes(&mut source.input, source.budgets));
        poll_fn(|cx| self.poll_receive(cx, output, &mut false, |cx| begun.as_mut().poll(cx))).await?;
        poll_fn(|cx| {
            self.send_unless_stopped(cx, output)?;
            if !self.replies.has_waiting_read() {
                return Poll::Ready(Ok(()));
            }
            if self.disconnect.poll(cx, output).is_ready() {
                return Poll::Ready(Err(CloseReason::Read(ReceiveError::Eof)));
            }
            self.poll_idle(cx).map(Err)
        })
        .await
    }

    /// The pause of a client that has exceeded a quota.
    pub(super) async fn wait_out_pause(&mut self, output: Output<'_>) -> Result<(), CloseReason> {
        while let Some(until) = self.peer.pace.paused_until() {
            let mut pause = pin!(sleep_until(until));
            poll_fn(|cx| {
                self.send_unless_stopped(cx, output)?;
                if self.disconnect.poll(cx, output).is_ready() {
                    return Poll::Ready(Err(CloseReason::Read(ReceiveError::Eof)));
                }
                pause.as_mut().poll(cx).map(Ok)
            })
            .await?;
            self.idle.last_active = Instant::now();
        }
        Ok(())
    }

    /// Outlasts the client: with `acks=0`, a producer closes its connection before its last requests are read.
    pub(super) async fn wait_for_disk(&mut self, output: Output<'_>) -> Result<(), CloseReason> {
        let peer = self.peer.clone();
        let mut turn = pin!(disk_turn_within(&peer.disk_share, MAX_DISK_WAIT));
        let waited = poll_fn(|cx| {
            self.send_unless_stopped(cx, output)?;
            turn.as_mut().poll(cx).map(Ok)
        })
        .await;
        self.idle.last_active = Instant::now();
        waited
    }

    fn send_unless_stopped(&mut self, cx: &mut Context<'_>, output: Output<'_>) -> Result<(), CloseReason> {
        let phase = self.slot.control.poll_phase(cx);
        let is_sent = self.send(cx, output)?;
        let is_stopped = phase == ShutdownPhase::Closing || is_sent && phase == ShutdownPhase::Draining;
        if is_stopped { Err(CloseReason::Stopped) } else { Ok(()) }
    }
}
