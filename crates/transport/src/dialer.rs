//! Opens connections to other nodes, with TLS and a login if their listeners need them.

use super::resolver::RESOLVER;
use crate::oauth::TokenClient;
use crate::sasl::{ClientExchange, EXPIRED_LIFETIME, KerberosClient, KerberosError, bearer_message};
use crate::tls::{ChainExpiry, ClientTls, InvalidSecurity, RenewalRefusal, Stream, TlsError, is_alert};
use crate::wire::sasl_login::{self, LoginAnswer};
use crate::wrong_addresses::WrongAddresses;
use arc_swap::ArcSwapOption;
use common::seam::net::{self, TcpStream};
use config::security::{Mechanism, PeerSecurity};
use config::{HostPort, SecurityConfig};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};

/// The largest response during a login, in bytes.
const MAX_LOGIN_RESPONSE: usize = 64 << 10;
/// A connection is replaced after this part of its login's lifetime: requests in flight must be answered before its
/// end.
const USED_LIFETIME: f64 = 0.85;
/// The limits for the steps of a connection to another node. They allow for round trips of well over 500 ms. After a
/// timeout, the next attempt resolves the host name again.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The pauses, in milliseconds, while a broker fetches the key that has signed a token.
const KEY_WAITS: [u64; 6] = [50, 150, 300, 500, 1000, 1500];
/// Brokers refuse two logins on one connection within a second.
const MIN_LOGIN_INTERVAL: Duration = Duration::from_millis(1100);

/// Opens connections to the listeners of one name. Clones share the TLS and SASL state, which can change.
#[derive(Clone, Debug, Default)]
pub struct Dialer {
    listener: Arc<str>,
    /// Empty for PLAINTEXT.
    security: Arc<ArcSwapOption<ClientSecurity>>,
    wrong_addresses: Arc<WrongAddresses>,
}

#[derive(Debug)]
struct ClientSecurity {
    tls: Option<ClientTls>,
    login: Option<DialerLogin>,
}

#[derive(Clone, Debug)]
enum DialerLogin {
    Password(Arc<ClientExchange>),
    Kerberos(Arc<KerberosClient>),
    Token(Arc<TokenClient>),
}

#[derive(Debug, thiserror::Error)]
#[error(
    "it has closed the connection after receiving the token, as a node does until it has the provider's public \
     keys: check its log, and sasl.oauthbearer.jwks.endpoint.url"
)]
struct KeysUnknown;

/// The dialers of a node.
#[derive(Clone, Debug, Default)]
pub struct Dialers {
    pub to_brokers: Dialer,
    pub to_controllers: Dialer,
}

/// The other end of a connection.
#[derive(Clone, Copy)]
enum RemoteKind {
    /// The versions of a login are known, which saves a round trip.
    Node,
    AnyBroker,
}

impl RemoteKind {
    /// Other brokers may need any time for a step, so their callers limit the whole.
    async fn step<T>(self, limit: Duration, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        match self {
            RemoteKind::Node => timeout(limit, step).await.map_err(|_| io::ErrorKind::TimedOut)?,
            RemoteKind::AnyBroker => step.await,
        }
    }

    /// Returns [`Dialed::expires`].
    async fn log_in(
        self,
        stream: &mut Stream,
        login: &DialerLogin,
        host: &str,
    ) -> io::Result<Option<Instant>> {
        let lifetime = self.step(LOGIN_TIMEOUT, Box::pin(log_in(stream, login, host, self))).await?;
        let until_renewal = match login {
            DialerLogin::Token(client) => client.time_to_renewal().max(MIN_LOGIN_INTERVAL),
            DialerLogin::Password(_) | DialerLogin::Kerberos(_) => Duration::MAX,
        };
        Ok(lifetime.map(|lifetime| Instant::now() + lifetime.mul_f64(USED_LIFETIME).min(until_renewal)))
    }
}

/// An open connection.
#[derive(Debug)]
pub struct Dialed {
    pub stream: Stream,
    /// After this time, the connection must not be used for further requests. `None` for no limit.
    pub expires: Option<Instant>,
}

impl Dialers {
    pub fn new(security: &SecurityConfig) -> Result<Dialers, InvalidSecurity> {
        Ok(Dialers {
            to_brokers: Dialer::new(&security.to_brokers)?,
            to_controllers: Dialer::new(&security.to_controllers)?,
        })
    }

    /// Reads only the TLS stores again, as a listener does. The result takes effect with [`Dialers::replace`].
    pub fn with_current_files(
        &self,
        security: &SecurityConfig,
        refusals: &mut Vec<RenewalRefusal>,
    ) -> Result<Dialers, TlsError> {
        Ok(Dialers {
            to_brokers: self.to_brokers.with_current_files(&security.to_brokers, refusals)?,
            to_controllers: self.to_controllers.with_current_files(&security.to_controllers, refusals)?,
        })
    }

    /// The reason why this node has recently failed to obtain a Kerberos ticket.
    pub fn kerberos_failure(&self) -> Option<KerberosError> {
        [&self.to_brokers, &self.to_controllers].into_iter().find_map(|dialer| {
            match &dialer.security.load_full()?.login {
                Some(DialerLogin::Kerberos(client)) => client.failure(),
                _ => None,
            }
        })
    }

    /// Takes over the TLS and SASL state of `new` for later connections.
    pub fn replace(&self, new: &Dialers) {
        for (present, new) in
            [(&self.to_brokers, &new.to_brokers), (&self.to_controllers, &new.to_controllers)]
        {
            present.security.store(new.security.load_full());
        }
    }
}

impl Dialer {
    pub fn new(settings: &PeerSecurity) -> Result<Dialer, InvalidSecurity> {
        let tls = settings.tls.as_ref().map(ClientTls::new).transpose()?;
        let login = match (&settings.kerberos, &settings.token) {
            (Some(kerberos), _) => Some(DialerLogin::Kerberos(KerberosClient::shared(kerberos)?)),
            (None, Some(token)) => Some(DialerLogin::Token(TokenClient::shared(token))),
            (None, None) => settings
                .login
                .clone()
                .map(|login| DialerLogin::Password(Arc::new(ClientExchange::new(login)))),
        };
        Ok(Dialer::of(settings, tls, login))
    }

    fn with_current_files(
        &self,
        settings: &PeerSecurity,
        refusals: &mut Vec<RenewalRefusal>,
    ) -> Result<Dialer, TlsError> {
        let present = self.security.load_full();
        let tls = present.as_ref().and_then(|present| present.tls.clone());
        let tls =
            tls.zip(settings.tls.as_ref()).map(|(tls, settings)| tls.with_current_files(settings, refusals));
        Ok(Dialer::of(settings, tls.transpose()?, present.and_then(|present| present.login.clone())))
    }

    fn of(settings: &PeerSecurity, tls: Option<ClientTls>, login: Option<DialerLogin>) -> Dialer {
        let is_secured = tls.is_some() || login.is_some();
        let security = is_secured.then(|| ClientSecurity { tls, login });
        let security = Arc::new(ArcSwapOption::from_pointee(security));
        Dialer { listener: settings.listener.as_str().into(), security, wrong_addresses: Arc::default() }
    }

    /// Shared by all clones.
    pub fn wrong_addresses(&self) -> &Arc<WrongAddresses> {
        &self.wrong_addresses
    }

    /// The name of the listener.
    pub fn listener(&self) -> &str {
        &self.listener
    }

    /// The expiries in the chain with which the node identifies itself.
    pub fn certificate_expiries(&self) -> Vec<ChainExpiry> {
        let security = self.security.load_full();
        let tls = security.as_ref().and_then(|security| security.tls.as_ref());
        tls.map(|tls| tls.expiries().to_vec()).unwrap_or_default()
    }

    /// Waits for a Kerberos ticket that has come too late for a login. Returns whether another attempt can succeed.
    pub async fn await_late_ticket(&self) -> bool {
        match self.security.load_full().and_then(|security| security.login.clone()) {
            Some(DialerLogin::Kerberos(client)) => client.await_late_ticket().await,
            _ => false,
        }
    }

    /// Connects to the node at `address`, and logs in. Each step has a limit of its own, so callers need none. Closing
    /// the connection discards its undelivered requests.
    pub async fn dial(&self, address: &HostPort) -> io::Result<Dialed> {
        let dialed = self.open(address, RemoteKind::Node).await?;
        net::reset_on_close(dialed.stream.socket())?;
        Ok(dialed)
    }

    /// Connects to a broker that need not be Drave, and logs in with versions that it supports.
    pub async fn dial_any_broker(&self, address: &HostPort) -> io::Result<Dialed> {
        let mut waits = KEY_WAITS.into_iter();
        loop {
            let opened = self.open(address, RemoteKind::AnyBroker).await;
            let cause = opened.as_ref().err().and_then(io::Error::get_ref);
            match waits.next().filter(|_| cause.is_some_and(|cause| cause.is::<KeysUnknown>())) {
                Some(ms) => sleep(Duration::from_millis(ms)).await,
                None => return opened,
            }
        }
    }

    /// Waits for the identity provider if the next login needs that, so that the time does not count against a broker.
    pub async fn prepare_login(&self) -> io::Result<()> {
        if let Some(DialerLogin::Token(client)) =
            self.security.load_full().and_then(|security| security.login.clone())
        {
            client.token().await?;
        }
        Ok(())
    }

    /// Renews the login of an idle connection (KIP-368), which keeps its sessions. Returns the new [`Dialed::expires`].
    pub async fn log_in_again(&self, stream: &mut Stream, host: &str) -> io::Result<Option<Instant>> {
        let login = self.security.load_full().and_then(|security| security.login.clone());
        // A broker that limits logins has the versions of a node.
        RemoteKind::Node.log_in(stream, &login.ok_or(io::ErrorKind::Unsupported)?, host).await
    }

    async fn open(&self, address: &HostPort, remote: RemoteKind) -> io::Result<Dialed> {
        let socket = remote.step(CONNECT_TIMEOUT, connect(address)).await?;
        let security = self.security.load_full();
        let Some(ClientSecurity { tls, login }) = security.as_deref() else {
            return Ok(Dialed { stream: Stream::Plain(socket), expires: None });
        };
        let mut stream = match tls {
            None => Stream::Plain(socket),
            Some(tls) => {
                let handshake = async { tls.connect(&address.host, socket).await.map_err(io::Error::other) };
                remote.step(HANDSHAKE_TIMEOUT, Box::pin(handshake)).await?
            }
        };
        let expires = match login {
            None => None,
            Some(login) => remote.log_in(&mut stream, login, &address.host).await?,
        };
        Ok(Dialed { stream, expires })
    }
}

/// Connects to the first address of the host that accepts.
pub async fn connect(address: &HostPort) -> io::Result<TcpStream> {
    let mut last = io::Error::from(io::ErrorKind::NotFound);
    for address in RESOLVER.resolve(address).await? {
        match net::connect(address).await {
            Ok(stream) => {
                stream.set_nodelay(true)?;
                return Ok(stream);
            }
            // A machine without IPv6 cannot use such an address, which says less about the host than a refusal.
            Err(error)
                if error.kind() == io::ErrorKind::AddrNotAvailable
                    && last.kind() == io::ErrorKind::ConnectionRefused => {}
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Returns the lifetime of the login, if it is limited.
async fn log_in(
    stream: &mut Stream,
    login: &DialerLogin,
    host: &str,
    remote: RemoteKind,
) -> io::Result<Option<Duration>> {
    let version = match remote {
        RemoteKind::Node => sasl_login::AUTHENTICATE_VERSION,
        RemoteKind::AnyBroker => {
            let answer = call(stream, &sasl_login::versions()).await?;
            sasl_login::read_versions(answer).map_err(io::Error::other)?
        }
    };
    let last = match login {
        DialerLogin::Password(exchange) => by_password(stream, exchange, version).await?,
        DialerLogin::Kerberos(client) => Box::pin(by_kerberos(stream, client, host, version)).await?,
        DialerLogin::Token(client) => Box::pin(by_token(stream, client, version)).await?,
    };
    Ok(last.lifetime)
}

async fn by_password(
    stream: &mut Stream,
    exchange: &ClientExchange,
    version: i16,
) -> io::Result<LoginAnswer> {
    choose(stream, exchange.mechanism()).await?;
    let (mut login, mut received) = (exchange.begin(), LoginAnswer::default());
    while let Some(token) = login.next(&received.token).map_err(io::Error::other)? {
        received = send_token(stream, token, version).await?;
    }
    Ok(received)
}

async fn by_token(stream: &mut Stream, client: &Arc<TokenClient>, version: i16) -> io::Result<LoginAnswer> {
    let message = bearer_message(&client.token().await?, &client.login.extensions);
    choose(stream, Mechanism::OauthBearer).await?;
    let answer = send_token(stream, message, version).await.map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => io::Error::new(io::ErrorKind::NetworkDown, KeysUnknown),
        _ => error,
    })?;
    if answer.lifetime == Some(EXPIRED_LIFETIME) {
        client.note_refusal();
        return Err(io::Error::other("the token has just expired according to the broker's clock"));
    }
    if answer.token.is_empty() {
        return Ok(answer);
    }
    client.note_refusal();
    // The broker counts the failure once the client has confirmed it (RFC 7628, 3.2.3).
    let _ = send_token(stream, vec![1], version).await;
    let refusal: serde_json::Value = serde_json::from_slice(&answer.token).unwrap_or_default();
    let why =
        refusal["error_description"].as_str().unwrap_or("its log has the reason, such as another audience");
    Err(io::Error::other(format!("the broker refused the token: {why}")))
}

async fn by_kerberos(
    stream: &mut Stream,
    client: &Arc<KerberosClient>,
    host: &str,
    version: i16,
) -> io::Result<LoginAnswer> {
    choose(stream, Mechanism::Gssapi).await?;
    let (attempt, ticket) = client.begin(host).await.map_err(io::Error::other)?;
    let proof = send_token(stream, ticket, version).await.inspect_err(|error| {
        if error.kind() == io::ErrorKind::Other {
            client.note_rejection();
        }
    })?;
    let attempt = attempt.verify_broker(proof.token.to_vec()).await.map_err(io::Error::other)?;
    let offer = send_token(stream, vec![], version).await?;
    let choice = attempt.accept_offer(&offer.token).map_err(io::Error::other)?;
    send_token(stream, choice, version).await
}

async fn choose(stream: &mut Stream, mechanism: Mechanism) -> io::Result<()> {
    let answer = call(stream, &sasl_login::handshake(mechanism.name())).await?;
    sasl_login::read_handshake(answer).map_err(io::Error::other)
}

async fn send_token(stream: &mut Stream, token: Vec<u8>, version: i16) -> io::Result<LoginAnswer> {
    let answer = call(stream, &sasl_login::authenticate(token, version)).await?;
    sasl_login::read_authenticate(answer, version).map_err(io::Error::other)
}

async fn call(stream: &mut Stream, request: &[u8]) -> io::Result<bytes::Bytes> {
    stream.write_all(request).await?;
    stream.flush().await?;
    let len = stream.read_i32().await?;
    if is_alert(len.to_be_bytes()) {
        return Err(io::Error::other(
            "the listener expects TLS: its protocol is SASL_SSL, not SASL_PLAINTEXT",
        ));
    }
    let len = usize::try_from(len).ok().filter(|len| *len <= MAX_LOGIN_RESPONSE);
    let mut response = vec![0; len.ok_or(io::ErrorKind::InvalidData)?];
    stream.read_exact(&mut response).await?;
    Ok(response.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::ServerSecurity;
    use config::Secret;
    use config::security::{
        ClientAuth, ListenerSecurity, PrincipalRules, StoreSettings, StoreSource, TlsSettings, TlsVersion,
    };
    use rcgen::{CertificateParams, DnType, KeyPair};
    use std::net::Ipv4Addr;

    /// The key and the certificate of a node.
    fn identity(name: &str) -> (Secret, String) {
        let mut params = CertificateParams::default();
        let key = KeyPair::generate().unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        (Secret::new(&key.serialize_pem()), params.self_signed(&key).unwrap().pem())
    }

    fn tls(identity: &(Secret, String), trusted: &[&(Secret, String)]) -> TlsSettings {
        let store = |key, certificates| StoreSettings {
            source: StoreSource::Text { key, certificates },
            password: None,
            key_password: None,
        };
        let trusted = trusted.iter().map(|(_, certificate)| certificate.as_str()).collect();
        TlsSettings {
            key_store: Some(store(Some(identity.0.clone()), identity.1.clone())),
            trust_store: Some(store(None, trusted)),
            client_auth: ClientAuth::Required,
            versions: vec![TlsVersion::Tls12],
            cipher_suites: vec![],
            checks_host_names: false,
            principal_rules: PrincipalRules::parse("").unwrap(),
        }
    }

    #[tokio::test]
    async fn the_handshake_with_a_node_has_a_limit_of_its_own() {
        let node = identity("node");
        let listener = net::listen((Ipv4Addr::LOCALHOST, 0).into(), 8).unwrap();
        let address = HostPort { host: "127.0.0.1".into(), port: listener.local_addr().unwrap().port() };
        let dialer =
            Dialer::new(&PeerSecurity { tls: Some(tls(&node, &[&node])), ..PeerSecurity::default() });
        let (dialer, begun) = (dialer.unwrap(), Instant::now());
        let silent = async {
            let mut stream = Stream::Plain(listener.accept().await.unwrap().0);
            stream.read_u8().await.unwrap();
            tokio::time::pause();
            stream
        };
        let (_open, dialed) = tokio::join!(silent, dialer.dial(&address));
        assert_eq!(dialed.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert!(begun.elapsed() >= HANDSHAKE_TIMEOUT);
    }

    #[tokio::test]
    async fn later_connections_have_the_new_certificate() {
        let [node, old, new] = ["node", "old", "new"].map(identity);
        let server = ListenerSecurity { tls: Some(tls(&node, &[&old, &new])), mechanisms: vec![] };
        let server = ServerSecurity::new(&server).unwrap().tls().unwrap();
        let listener = net::listen((Ipv4Addr::LOCALHOST, 0).into(), 8).unwrap();
        let address = HostPort { host: "127.0.0.1".into(), port: listener.local_addr().unwrap().port() };
        let dialers = |own: &(Secret, String)| {
            let peer = PeerSecurity { tls: Some(tls(own, &[&node])), ..PeerSecurity::default() };
            let to_controllers = peer.clone();
            Dialers::new(&SecurityConfig { to_brokers: peer, to_controllers, ..Default::default() }).unwrap()
        };
        let present = dialers(&old);
        // The fetchers have clones.
        let clones = [present.to_brokers.clone(), present.to_controllers.clone()];
        for expected in ["CN=old", "CN=new"] {
            for dialer in &clones {
                let accepted = async { server.accept(listener.accept().await.unwrap().0).await.unwrap().1 };
                let (principal, dialed) = tokio::join!(accepted, dialer.dial(&address));
                assert_eq!((principal.as_deref(), dialed.is_ok()), (Some(expected), true));
            }
            present.replace(&dialers(&new));
        }
    }
}
