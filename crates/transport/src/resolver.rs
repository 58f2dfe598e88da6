//! A cache of host names. It serves the last known addresses while DNS is slow or fails.

use common::seam;
use common::types::look_up;
use config::HostPort;
use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

/// After this time the last known addresses are used, while the lookup continues. It must be much shorter than the
/// timeout of a connection or a vote. Otherwise a DNS failure would make all nodes appear dead at once, and no leader
/// could be elected.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(50);

/// Looks a name up. May block for long.
type Lookup = dyn Fn(&HostPort) -> io::Result<Vec<SocketAddr>> + Send + Sync;
type LookupResult = Option<Result<Vec<SocketAddr>, Arc<io::Error>>>;

/// The cache of this process.
pub(crate) static RESOLVER: LazyLock<Resolver> = LazyLock::new(Resolver::default);

#[derive(Clone)]
pub struct Resolver {
    lookup: Arc<Lookup>,
    cached: Arc<Mutex<HashMap<HostPort, CachedName>>>,
}

struct CachedName {
    /// The addresses found last; empty if there are none yet.
    last_found: Vec<SocketAddr>,
    /// The result of the newest lookup. The channel closes when the lookup ends.
    found: watch::Receiver<LookupResult>,
}

impl CachedName {
    fn is_pending(&self) -> bool {
        self.found.borrow().is_none() && self.found.has_changed().is_ok()
    }
}

impl Default for Resolver {
    fn default() -> Resolver {
        Resolver::with_lookup(|name| look_up(&name.host, name.port))
    }
}

impl Resolver {
    pub(crate) fn with_lookup(
        lookup: impl Fn(&HostPort) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Resolver {
        Resolver { lookup: Arc::new(lookup), cached: Arc::default() }
    }

    /// The addresses of a host name; at least one.
    pub async fn resolve(&self, name: &HostPort) -> io::Result<Vec<SocketAddr>> {
        if let Ok(ip) = name.host.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(ip, name.port)]);
        }
        let (last_found, mut found) = self.look_up(name);
        let limit = if last_found.is_empty() { Duration::MAX } else { LOOKUP_TIMEOUT };
        let found = match timeout(limit, found.wait_for(Option::is_some)).await {
            Ok(Ok(found)) => found.clone(),
            _ => None,
        };
        match found {
            Some(Ok(found)) => Ok(found),
            _ if !last_found.is_empty() => Ok(last_found),
            Some(Err(error)) => Err(io::Error::new(error.kind(), error)),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    /// The addresses found last, and the result of the present lookup. There is one lookup of a name at a time.
    fn look_up(&self, name: &HostPort) -> (Vec<SocketAddr>, watch::Receiver<LookupResult>) {
        let mut cached = self.cached.lock();
        let last_found = match cached.get(name) {
            Some(cached) if cached.is_pending() => {
                return (cached.last_found.clone(), cached.found.clone());
            }
            cached => cached.map_or(vec![], |cached| cached.last_found.clone()),
        };
        let (sender, found) = watch::channel(None);
        cached.insert(name.clone(), CachedName { last_found: last_found.clone(), found: found.clone() });
        let resolver = self.clone();
        let name = name.clone();
        seam::blocking(move || {
            let found = (resolver.lookup)(&name).and_then(not_empty);
            if let (Ok(found), Some(cached)) = (&found, resolver.cached.lock().get_mut(&name)) {
                cached.last_found = found.clone();
            }
            sender.send_replace(Some(found.map_err(Arc::new)));
        });
        (last_found, found)
    }
}

fn not_empty(found: Vec<SocketAddr>) -> io::Result<Vec<SocketAddr>> {
    if found.is_empty() { Err(io::ErrorKind::NotFound.into()) } else { Ok(found) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    #[tokio::test]
    async fn the_last_addresses_are_used_while_a_lookup_hangs() {
        let (answer, answers) = channel();
        let answers = Mutex::new(answers);
        let resolver =
            Resolver::with_lookup(move |_| answers.lock().recv().unwrap_or(Err(io::ErrorKind::Other.into())));
        let name = HostPort { host: "broker-1".into(), port: 9092 };
        let at = |ip: u8| vec![SocketAddr::from(([10, 0, 0, ip], 9092))];
        answer.send(Err(io::ErrorKind::NotFound.into())).unwrap();
        assert_eq!(resolver.resolve(&name).await.unwrap_err().kind(), io::ErrorKind::NotFound);
        answer.send(Ok(at(1))).unwrap();
        assert_eq!(resolver.resolve(&name).await.unwrap(), at(1));
        assert_eq!(resolver.resolve(&name).await.unwrap(), at(1), "the lookup has not finished");
        answer.send(Ok(at(2))).unwrap();
        while resolver.resolve(&name).await.unwrap() != at(2) {}
        drop(answer);
        assert_eq!(resolver.resolve(&name).await.unwrap(), at(2), "the lookup fails");
    }
}
