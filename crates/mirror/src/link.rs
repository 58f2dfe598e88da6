//! Connects to a mirror's source: at its bootstrap addresses, or else at the brokers that it has listed before.

use super::{Mirror, MirrorError, MirrorResult};
use client::ClusterClient;
use common::mirror::MirrorSource;
use config::{ClientConfig, HostPort};
use futures_util::stream::{FuturesUnordered, StreamExt};
use metadata::MetadataImage;
use metadata::change::MirrorDefinition;
use metadata::controller::MirrorEdit;
use mirror_fetcher::SourceError;
use std::time::Duration;
use tokio::time::timeout;

/// The time that an address has before the next one is tried too.
const HEAD_START: Duration = Duration::from_millis(500);
/// Bounds the time until a source counts as unreachable.
const MAX_BROKERS: usize = 20;

impl Mirror {
    /// Reuses `known`, or connects to the source.
    pub(super) async fn connect(&self, known: Option<ClusterClient>) -> MirrorResult<ClusterClient> {
        let definition = self.definition()?;
        match known.filter(|source| source.cluster_id == definition.source_cluster) {
            Some(source) => Ok(source),
            None => self.connect_with(&definition, &definition.source).await,
        }
    }

    /// Connects to the cluster of `definition` with these client settings. With another bootstrap address, their
    /// credentials do not go to the known brokers.
    pub(super) async fn connect_with(
        &self,
        definition: &MirrorDefinition,
        settings: &MirrorSource,
    ) -> MirrorResult<ClusterClient> {
        let ClientConfig { bootstrap: mut addresses, security } = self.client_config(settings)?;
        if settings.bootstrap() == definition.source.bootstrap() {
            extend_distinct(&mut addresses, self.known_brokers(definition));
        }
        let attempts = addresses.into_iter().map(|address| {
            let config = ClientConfig { bootstrap: vec![address], security: security.clone() };
            async move {
                let source = ClusterClient::connect(&config).await?;
                check_cluster(definition, &source).map(|()| source)
            }
        });
        first_success(Vec::from_iter(attempts)).await.map_err(main_cause)
    }

    pub(super) fn client_config(&self, settings: &MirrorSource) -> MirrorResult<ClientConfig> {
        let allowed = &self.services.broker.config.security.mirror_token_urls;
        settings.check_token_url(allowed).and_then(|()| settings.config()).map_err(MirrorError::Invalid)
    }

    /// Stores the source's brokers, so that the mirror finds them after a restart.
    pub(super) async fn remember_brokers(&self, source: &ClusterClient) -> MirrorResult<()> {
        let stored = stored_brokers(&self.image(), &self.name);
        let Some(brokers) = updated(&stored, listed_brokers(source)) else { return Ok(()) };
        let (cluster, brokers) =
            (source.cluster_id.clone(), brokers.iter().map(HostPort::to_string).collect());
        self.edit_all(vec![MirrorEdit::RememberBrokers { cluster, brokers }]).await
    }

    fn known_brokers(&self, definition: &MirrorDefinition) -> Vec<HostPort> {
        let image = self.image();
        let is_same_source = |present: &MirrorDefinition| {
            present.source.bootstrap() == definition.source.bootstrap()
                && present.source_cluster == definition.source_cluster
        };
        if image.mirrors.get(&self.name).is_some_and(|present| is_same_source(present)) {
            stored_brokers(&image, &self.name)
        } else {
            vec![]
        }
    }
}

pub(super) fn check_cluster(definition: &MirrorDefinition, source: &ClusterClient) -> MirrorResult<()> {
    let (found, expected) = (&source.cluster_id, &definition.source_cluster);
    if found == expected {
        return Ok(());
    }
    Err(MirrorError::OtherCluster { found: found.clone(), expected: expected.clone() })
}

fn stored_brokers(image: &MetadataImage, mirror: &str) -> Vec<HostPort> {
    let stored = image.mirror_memory(mirror).into_iter().flat_map(|memory| &memory.brokers);
    stored.filter_map(|address| HostPort::parse(address)).collect()
}

fn listed_brokers(source: &ClusterClient) -> impl Iterator<Item = &HostPort> + Clone {
    source.brokers.values().map(|broker| &broker.address).take(MAX_BROKERS)
}

/// The list that replaces `known`, if a broker is new. A source does not list a broker that is down, so a known one
/// stays until a new one takes its place.
fn updated<'a>(
    known: &[HostPort],
    listed: impl Iterator<Item = &'a HostPort> + Clone,
) -> Option<Vec<HostPort>> {
    if listed.clone().all(|address| known.contains(address)) {
        return None;
    }
    let mut brokers = Vec::from_iter(listed.cloned());
    let count = brokers.len().max(known.len());
    extend_distinct(&mut brokers, known.iter().cloned());
    brokers.truncate(count);
    Some(brokers)
}

fn extend_distinct(addresses: &mut Vec<HostPort>, more: impl IntoIterator<Item = HostPort>) {
    for address in more {
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
}

/// Starts each attempt once another has failed, or the last one has had its [`HEAD_START`]. The errors are in the order
/// of the attempts.
async fn first_success<T, E>(attempts: Vec<impl Future<Output = Result<T, E>>>) -> Result<T, Vec<E>> {
    let (mut waiting, mut running, mut errors) =
        (attempts.into_iter().enumerate(), FuturesUnordered::new(), vec![]);
    loop {
        running.extend(waiting.next().map(|(nth, attempt)| async move { (nth, attempt.await) }));
        match timeout(HEAD_START, running.next()).await {
            Ok(Some((_, Ok(success)))) => return Ok(success),
            Ok(Some((nth, Err(error)))) => errors.push((nth, error)),
            Ok(None) => break,
            Err(_) => {}
        }
    }
    errors.sort_by_key(|(nth, _)| *nth);
    Err(errors.into_iter().map(|(_, error)| error).collect())
}

/// A broker that has responded says more about the source than one that is down.
fn main_cause(errors: Vec<MirrorError>) -> MirrorError {
    let is_down = |error: &MirrorError| match error {
        MirrorError::Source(SourceError::Request(error)) => error.is_outage(),
        _ => false,
    };
    errors.into_iter().min_by_key(is_down).unwrap_or(MirrorError::NoAddress)
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::ClientError;
    use tokio::time::{Instant, sleep};

    fn brokers(ports: &[u16]) -> Vec<HostPort> {
        ports.iter().map(|port| HostPort { host: "source".into(), port: *port }).collect()
    }

    #[test]
    fn a_broker_is_remembered_until_a_new_one_takes_its_place() {
        let after = |known: &[u16], listed: &[u16]| updated(&brokers(known), brokers(listed).iter());
        assert_eq!(after(&[], &[1, 2]), Some(brokers(&[1, 2])));
        assert_eq!(after(&[1, 2, 3], &[2]), None);
        assert_eq!(after(&[1, 2, 3], &[]), None);
        assert_eq!(after(&[1, 2, 3], &[2, 3, 4]), Some(brokers(&[2, 3, 4])));
        assert_eq!(after(&[1, 2, 3], &[3, 4]), Some(brokers(&[3, 4, 1])));
    }

    /// Each attempt ends after its milliseconds. Returns the outcome and its time.
    async fn race(attempts: &[(u64, Result<char, char>)]) -> (Result<char, Vec<char>>, u128) {
        let begun = Instant::now();
        let attempts = attempts.iter().map(|(ms, outcome)| async move {
            sleep(Duration::from_millis(*ms)).await;
            *outcome
        });
        (first_success(Vec::from_iter(attempts)).await, begun.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_that_fails_or_hangs_gives_way_to_the_next() {
        assert_eq!(race(&[(400, Ok('a')), (0, Ok('b'))]).await, (Ok('a'), 400));
        assert_eq!(race(&[(10, Err('a')), (10, Ok('b'))]).await, (Ok('b'), 20));
        assert_eq!(race(&[(60_000, Err('a')), (10, Ok('b'))]).await, (Ok('b'), 510));
        assert_eq!(race(&[(3000, Ok('a')), (10, Err('b'))]).await, (Ok('a'), 3000));
        assert_eq!(race(&[(3000, Err('a')), (10, Err('b'))]).await, (Err(vec!['a', 'b']), 3000));
    }

    #[test]
    fn a_refused_login_is_reported_rather_than_a_stopped_broker() {
        let stopped = |address: &str| ClientError::NotListening { address: address.into() }.into();
        let refused = ClientError::Login { address: "b:1".into(), why: "wrong password".into() }.into();
        assert!(main_cause(vec![stopped("a:1"), refused]).to_string().contains("wrong password"));
        assert!(main_cause(vec![stopped("a:1"), stopped("b:1")]).to_string().contains("a:1"));
    }
}
