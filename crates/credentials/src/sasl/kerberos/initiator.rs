//! The client's side of a login. Tickets from a keytab are renewed in the background, so that only the first login at a
//! host waits for the KDC.

use super::acceptor::key_of;
use super::keytab::MemoryKeytab;
use super::library::{self, GssContext, GssCredential, GssProgress, GssService, GssUsage};
use super::tickets::TicketSet;
use super::{KerberosError, NO_SECURITY_LAYER, in_turn};
use base64::prelude::{BASE64_STANDARD, Engine};
use common::seam;
use config::Secret;
use config::security::{KerberosKeys, KerberosLogin};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::sync::{Arc, LazyLock, Weak};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// Shorter than the time that a command waits for a connection, so that it names the cause.
const KDC_TIMEOUT: Duration = Duration::from_secs(4);
/// The further time for a slow KDC. Each unreachable server in `krb5.conf` can delay every request by a second.
const SLOW_KDC_TIMEOUT: Duration = Duration::from_secs(12);
/// The shortest time before a failed request to the KDC is repeated, or rejected tickets are replaced.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// A failure is no longer reported after this time without another attempt.
const FAILURE_LIFETIME: Duration = Duration::from_secs(120);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Stands in for the host among the failures.
const RENEWAL: &str = "";
/// The largest keytab that a mirror stores, in bytes.
const MAX_KEYTAB_LEN: usize = 64 << 10;

/// For calls that do not contact the KDC.
static LOCAL_TURNS: LazyLock<Arc<Semaphore>> = LazyLock::new(|| Arc::new(Semaphore::new(4)));
/// Dialers with equal settings share their tickets, which thus outlast a reload and a mirror's reconnection.
static CLIENTS: LazyLock<Mutex<Vec<Weak<KerberosClient>>>> = LazyLock::new(Mutex::default);

#[derive(Debug)]
pub struct KerberosClient {
    settings: KerberosLogin,
    /// The path of the keytab. `None` with a ticket cache.
    keytab: Option<String>,
    /// The file in memory to which that path leads, if the settings have the content.
    _content: Option<MemoryKeytab>,
    /// One request at a time: a silent KDC holds a thread for many seconds.
    kdc_turn: Arc<Semaphore>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    tickets: Option<Arc<TicketSet>>,
    /// A broker has rejected a ticket, perhaps because its key has changed.
    is_rejected: bool,
    /// A login has stopped waiting for the KDC.
    has_timed_out: bool,
    /// The last failure for each host.
    failures: BTreeMap<String, (Instant, KerberosError)>,
    renewal: Option<JoinHandle<()>>,
}

/// One login in progress.
#[derive(Debug)]
pub struct KerberosAttempt {
    context: GssContext,
    credential: GssCredential,
    service: GssService,
}

type Begun = Result<(KerberosAttempt, GssProgress), KerberosError>;

/// The content of a keytab in Base64, for [`KerberosKeys::KeytabContent`].
pub fn read_keytab(path: &str) -> io::Result<String> {
    let mut content = vec![];
    if File::open(path)?.take(MAX_KEYTAB_LEN as u64 + 1).read_to_end(&mut content)? > MAX_KEYTAB_LEN {
        return Err(io::Error::other("the file is larger than 64 KiB"));
    }
    Ok(BASE64_STANDARD.encode(content))
}

fn in_memory(content: &Secret) -> io::Result<MemoryKeytab> {
    let content =
        BASE64_STANDARD.decode(content.expose()).map_err(|_| io::Error::other("it is not Base64"))?;
    MemoryKeytab::new(&content)
}

impl KerberosClient {
    /// Fails if the library or the key is missing. Does not contact the KDC.
    pub fn shared(settings: &KerberosLogin) -> Result<Arc<KerberosClient>, KerberosError> {
        library::require()?;
        let (keytab, content) = match &settings.keys {
            KerberosKeys::Keytab(path) => (Some(path.clone()), None),
            KerberosKeys::KeytabContent(content) => {
                let file = in_memory(content)
                    .map_err(|error| KerberosError::Other(format!("cannot load the keytab: {error}")))?;
                (Some(file.path()), Some(file))
            }
            KerberosKeys::TicketCache(_) => (None, None),
        };
        if let Some(path) = &keytab {
            let name = if content.is_some() { "of sasl.jaas.config" } else { path.as_str() };
            key_of(settings.principal.as_deref().unwrap_or_default(), path, name)?;
        }
        let mut all = CLIENTS.lock();
        all.retain(|client| client.strong_count() > 0);
        if let Some(known) = all.iter().filter_map(Weak::upgrade).find(|known| known.settings == *settings) {
            return Ok(known);
        }
        let (settings, kdc_turn, state) = (settings.clone(), Arc::new(Semaphore::new(1)), Mutex::default());
        let client = Arc::new(KerberosClient { settings, keytab, _content: content, kdc_turn, state });
        all.push(Arc::downgrade(&client));
        Ok(client)
    }

    /// Begins a login at `host`. Returns the first token too.
    pub async fn begin(self: &Arc<Self>, host: &str) -> Result<(KerberosAttempt, Vec<u8>), KerberosError> {
        self.keep_renewing();
        let (client, own_host) = (self.clone(), host.to_owned());
        let cached = self.tickets().filter(|tickets| tickets.covers(host));
        let begun = match cached {
            Some(tickets) => in_turn(&LOCAL_TURNS, move || client.begin_with(&tickets, &own_host)).await,
            None => {
                let asked = timeout(KDC_TIMEOUT, in_turn(&self.kdc_turn, move || client.ask_kdc(&own_host)));
                asked.await.unwrap_or_else(|_| {
                    self.state.lock().has_timed_out = true;
                    Err(self.no_ticket(host, "the KDC is not responding"))
                })
            }
        };
        begun.map(|(attempt, progress)| (attempt, progress.token))
    }

    /// Waits for a request to the KDC that has outlasted its login. Returns whether one has ended.
    pub async fn await_late_ticket(&self) -> bool {
        let has_timed_out = std::mem::take(&mut self.state.lock().has_timed_out);
        has_timed_out && timeout(SLOW_KDC_TIMEOUT, self.kdc_turn.acquire()).await.is_ok()
    }

    /// Has the tickets replaced soon.
    pub fn note_rejection(&self) {
        self.state.lock().is_rejected = true;
    }

    /// A recent failure to obtain a ticket that no success has followed.
    pub fn failure(&self) -> Option<KerberosError> {
        let state = self.state.lock();
        state.failures.values().find(|(at, _)| at.elapsed() < FAILURE_LIFETIME).map(|(_, why)| why.clone())
    }

    fn tickets(&self) -> Option<Arc<TicketSet>> {
        self.state.lock().tickets.clone()
    }

    fn principal(&self) -> Option<&str> {
        self.settings.principal.as_deref()
    }

    fn no_ticket(&self, host: &str, why: impl ToString) -> KerberosError {
        let subject = match host {
            RENEWAL => self.principal().unwrap_or_default().to_owned(),
            host => format!("{}/{host}", self.settings.service),
        };
        KerberosError::NoTicket { subject, why: why.to_string() }
    }

    fn ask_kdc(&self, host: &str) -> Begun {
        self.paced(host, || {
            let Some(keytab) = &self.keytab else { return self.begin_from_cache(host) };
            let tickets = match self.tickets().filter(|tickets| tickets.is_valid()) {
                Some(tickets) => tickets,
                None => self.replace(TicketSet::obtain(self.principal(), keytab)?),
            };
            self.begin_with(&tickets, host)
        })
    }

    /// Runs a request to the KDC, unless it has just failed, and records its outcome.
    fn paced<T>(
        &self,
        host: &str,
        request: impl FnOnce() -> Result<T, KerberosError>,
    ) -> Result<T, KerberosError> {
        let previous = self.state.lock().failures.get(host).cloned();
        if let Some((_, why)) = previous.as_ref().filter(|(at, _)| at.elapsed() < RETRY_PAUSE) {
            return Err(why.clone());
        }
        let outcome = request().map_err(|why| self.no_ticket(host, why));
        let failures = &mut self.state.lock().failures;
        failures.retain(|other, (at, _)| other != host && at.elapsed() < FAILURE_LIFETIME);
        if let Err(why) = &outcome {
            if previous.is_none_or(|(_, previous)| previous != *why) {
                tracing::warn!("{why}");
            }
            failures.insert(host.to_owned(), (Instant::now(), why.clone()));
        }
        outcome
    }

    fn replace(&self, tickets: TicketSet) -> Arc<TicketSet> {
        let tickets = Arc::new(tickets);
        let mut state = self.state.lock();
        (state.tickets, state.is_rejected) = (Some(tickets.clone()), false);
        state.failures.remove(RENEWAL);
        tickets
    }

    fn begin_with(&self, tickets: &TicketSet, host: &str) -> Begun {
        let (attempt, progress) = self.initiate(tickets.credential(self.principal())?, host)?;
        tickets.add_host(host, progress.lifetime);
        Ok((attempt, progress))
    }

    fn begin_from_cache(&self, host: &str) -> Begun {
        let store = match &self.settings.keys {
            KerberosKeys::TicketCache(Some(cache)) => vec![(c"ccache", cache.as_str())],
            _ => vec![],
        };
        match GssCredential::acquire(GssUsage::Initiate, self.principal(), &store) {
            Ok((credential, _)) => self.initiate(credential, host),
            Err(why) => {
                Err(KerberosError::Other(format!("{why}; run kinit, or set a keytab in sasl.jaas.config")))
            }
        }
    }

    fn initiate(&self, credential: GssCredential, host: &str) -> Begun {
        let (mut context, service) = (GssContext::new()?, GssService::new(&self.settings.service, host)?);
        let progress = context.initiate(&credential, &service, &[])?;
        Ok((KerberosAttempt { context, credential, service }, progress))
    }

    /// The task ends with this client, or with the runtime that has started it.
    fn keep_renewing(self: &Arc<Self>) {
        let mut state = self.state.lock();
        if self.keytab.is_none() || state.renewal.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }
        let weak = Arc::downgrade(self);
        state.renewal = Some(seam::spawn(async move {
            loop {
                sleep(CHECK_INTERVAL).await;
                let Some(client) = weak.upgrade() else { return };
                if client.due_tickets().is_some() {
                    in_turn(&client.kdc_turn.clone(), move || client.renew()).await;
                }
            }
        }));
    }

    fn due_tickets(&self) -> Option<Arc<TicketSet>> {
        let state = self.state.lock();
        let is_suspect = |tickets: &TicketSet| state.is_rejected && tickets.obtained.elapsed() >= RETRY_PAUSE;
        state.tickets.clone().filter(|tickets| tickets.is_due() || is_suspect(tickets))
    }

    /// Logins use the old tickets until the new ones are complete.
    fn renew(&self) {
        let (Some(old), Some(keytab)) = (self.due_tickets(), &self.keytab) else { return };
        let Ok(new) = self.paced(RENEWAL, || TicketSet::obtain(self.principal(), keytab)) else { return };
        for host in old.hosts() {
            // The host may have left the cluster. Otherwise the next login reports the failure.
            let _ = self.begin_with(&new, &host);
        }
        self.replace(new);
    }
}

impl KerberosAttempt {
    /// Verifies the identity of the broker.
    pub async fn verify_broker(mut self, proof: Vec<u8>) -> Result<KerberosAttempt, KerberosError> {
        // The library may look the host up again.
        in_turn(&LOCAL_TURNS, move || {
            if self.context.initiate(&self.credential, &self.service, &proof)?.is_complete {
                Ok(self)
            } else {
                Err(KerberosError::Other("the broker has not proved its identity".into()))
            }
        })
        .await
    }

    /// The last token.
    pub fn accept_offer(mut self, offer: &[u8]) -> Result<Vec<u8>, KerberosError> {
        match self.context.verify(offer)?[..] {
            [layers, _, _, _] if layers & NO_SECURITY_LAYER[0] != 0 => self.context.sign(&NO_SECURITY_LAYER),
            _ => Err(KerberosError::Other("the broker requires a SASL security layer".into())),
        }
    }
}
