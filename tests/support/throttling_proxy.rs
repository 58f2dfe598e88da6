//! An HTTP proxy that answers every twentieth request with 503, as a busy object store does.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::spawn;

const ONE_IN: usize = 20;
const SLOW_DOWN: &[u8] = b"HTTP/1.1 503 Slow Down\r\ncontent-length: 0\r\n\r\n";

/// It runs until the process of the test ends.
pub struct ThrottlingProxy {
    pub address: String,
    counts: Arc<RequestCounts>,
}

#[derive(Default)]
struct RequestCounts {
    received: AtomicUsize,
    rejected: AtomicUsize,
}

impl ThrottlingProxy {
    pub fn start(server: String) -> ThrottlingProxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy =
            ThrottlingProxy { address: listener.local_addr().unwrap().to_string(), counts: Arc::default() };
        let counts = proxy.counts.clone();
        spawn(move || {
            for client in listener.incoming().flatten() {
                let (server, counts) = (server.clone(), counts.clone());
                spawn(move || relay(&client, &TcpStream::connect(server)?, &counts));
            }
        });
        proxy
    }

    /// The number of 503 responses since the last call.
    pub fn take_rejected(&self) -> usize {
        self.counts.rejected.swap(0, Ordering::Relaxed)
    }
}

/// Either side may close its connection at any time.
fn relay(client: &TcpStream, server: &TcpStream, counts: &RequestCounts) -> io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut responses, mut receiver) = (server.try_clone()?, client.try_clone()?);
    spawn(move || io::copy(&mut responses, &mut receiver).and(receiver.shutdown(Shutdown::Both)));
    forward_requests(client, server, counts).and(server.shutdown(Shutdown::Both))
}

/// Clients do not pipeline, so a 503 never interrupts another response.
fn forward_requests(
    mut client: &TcpStream,
    mut server: &TcpStream,
    counts: &RequestCounts,
) -> io::Result<()> {
    let mut requests = BufReader::new(client);
    loop {
        let request = read_request(&mut requests)?;
        if counts.received.fetch_add(1, Ordering::Relaxed).is_multiple_of(ONE_IN) {
            client.write_all(SLOW_DOWN)?;
            counts.rejected.fetch_add(1, Ordering::Relaxed);
        } else {
            server.write_all(&request)?;
        }
    }
}

/// S3 requires the length of each body.
fn read_request(from: &mut BufReader<&TcpStream>) -> io::Result<Vec<u8>> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if from.read_line(&mut head)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let length =
        head.lines().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    from.read_exact(&mut body)?;
    Ok([head.into_bytes(), body].concat())
}
