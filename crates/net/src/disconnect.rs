//! Detects that a client has disconnected while the connection reads nothing.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Sleep, sleep};

use transport::tls::Output;

/// The interval of the checks. While a connection reads, the end of the stream shows a disconnect at once.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct DisconnectDetector {
    timer: Option<Pin<Box<Sleep>>>,
}

impl DisconnectDetector {
    /// Ready once the client has closed its side. Poll this only while the connection reads nothing.
    pub fn poll(&mut self, cx: &mut Context<'_>, socket: Output<'_>) -> Poll<()> {
        loop {
            let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(CHECK_INTERVAL)));
            ready!(timer.as_mut().poll(cx));
            self.timer = None;
            if socket.has_hung_up() {
                return Poll::Ready(());
            }
        }
    }
}
