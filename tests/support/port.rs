//! Ports that stay reserved while a broker is down.

use std::fs::{File, OpenOptions};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// Below the kernel's ephemeral ports, so that no outgoing connection takes a port between two starts.
const FIRST: u16 = 20_000;
const COUNT: u16 = 10_000;
/// No test reserves a higher port.
const LAST: u16 = 32_000;

/// A port that no other test uses, in this process or another. A locked file reserves it until the last clone
/// is dropped.
#[derive(Clone)]
pub struct Port {
    number: u16,
    _lock: Arc<File>,
}

/// Each process starts at a different number. Each search continues the previous one, so that the next test of this
/// process does not get a port that was just released: nodes of the earlier test may still call it.
fn numbers() -> impl Iterator<Item = u16> {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    let next = |_| (std::process::id() + TRIED.fetch_add(1, Ordering::Relaxed)) % u32::from(COUNT);
    (0..COUNT).map(next).map(|offset| FIRST + offset as u16)
}

impl Port {
    pub fn reserve() -> Port {
        numbers().find_map(Port::claim).expect("no port is free")
    }

    /// Reserves ports at these distances from a common first port, for programs that compute them.
    pub fn reserve_at(distances: &[u16]) -> Vec<Port> {
        let last = distances.iter().max().expect("at least one distance");
        let claim = |first| distances.iter().map(|distance| Port::claim(first + distance)).collect();
        numbers()
            .filter(|first| first + last <= LAST)
            .find_map(claim)
            .expect("no free ports at these distances")
    }

    pub fn number(&self) -> u16 {
        self.number
    }

    fn claim(number: u16) -> Option<Port> {
        let path = std::env::temp_dir().join(format!("drave-test-port-{number}"));
        // Another user may have created the file. Its lock needs no write access.
        let create = |_| OpenOptions::new().create(true).append(true).open(&path);
        let lock = File::open(&path).or_else(create).ok()?;
        lock.try_lock().ok()?;
        TcpListener::bind(("127.0.0.1", number)).ok()?;
        Some(Port { number, _lock: Arc::new(lock) })
    }
}
