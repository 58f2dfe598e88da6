//! The health check for containers: checks whether a node serves clients.

use common::types::look_up;
use config::HostPort;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;
use transport::tls::{HEALTH_CHECK, unverified_tls};

const TIMEOUT: Duration = Duration::from_secs(1);

/// Succeeds once the node at `at` responds, with or without TLS. A node that is starting accepts connections, but
/// responds only when it is ready. A listener that requires client certificates cannot be checked.
pub fn probe(at: &HostPort) -> io::Result<()> {
    let found = look_up(&at.host, at.port)?;
    let mut last = io::Error::from(io::ErrorKind::NotFound);
    for address in found {
        let plain = connect(address).and_then(|mut stream| send_request(&mut stream));
        // The certificate does not matter: the check sends no secrets, and believes nothing but that the node serves.
        let tls = || connect(address).and_then(|stream| send_request(&mut unverified_tls(&at.host, stream)?));
        match plain {
            Ok(()) => return Ok(()),
            Err(error) if is_refused(&error) => last = error,
            Err(error) => match tls() {
                Ok(()) => return Ok(()),
                Err(_) => last = error,
            },
        }
    }
    Err(last)
}

/// Nothing listens there, or it does not respond: TLS would not help.
fn is_refused(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionRefused, TimedOut, WouldBlock};
    matches!(error.kind(), ConnectionRefused | TimedOut | WouldBlock)
}

#[expect(clippy::disallowed_methods, reason = "the probe is a process of its own, without a runtime")]
fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

fn send_request(stream: &mut (impl Read + Write)) -> io::Result<()> {
    stream.write_all(HEALTH_CHECK)?;
    let mut response = [0; 8];
    stream.read_exact(&mut response)?;
    match response[4..] {
        [0, 0, 0, 1] => Ok(()),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}
