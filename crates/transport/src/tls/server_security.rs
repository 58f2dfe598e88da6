//! The TLS and SASL state of a listener. It can change while clients are connected, for later connections.

use super::handshake_config::{IdentityChange, RenewalRefusal, ServerTls, TlsError};
use super::key_source::{self, KeySourceError};
use crate::sasl::{KerberosError, SaslServer, TokenKeys};
use arc_swap::ArcSwapOption;
use config::security::{ListenerSecurity, NameChanges, SignedTokens};
use std::sync::Arc;

#[derive(Debug, Default)]
pub struct ServerSecurity {
    tls: ArcSwapOption<ServerTls>,
    sasl: ArcSwapOption<SaslServer>,
    keys: ArcSwapOption<ProviderKeys>,
}

/// The keys of an identity provider.
#[derive(Debug)]
struct ProviderKeys {
    settings: SignedTokens,
    keys: Arc<TokenKeys>,
}

/// Settings of a listener or a dialer that cannot be honoured.
#[derive(Debug, thiserror::Error)]
pub enum InvalidSecurity {
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("cannot load the OAUTHBEARER public keys (JWKS): {0}")]
    Keys(#[from] KeySourceError),
    #[error(transparent)]
    Kerberos(#[from] KerberosError),
}

/// New settings that a running listener refuses. It keeps the present ones.
#[derive(Debug, thiserror::Error)]
pub enum ReloadError {
    #[error(transparent)]
    Invalid(#[from] InvalidSecurity),
    #[error(transparent)]
    Identity(#[from] IdentityChange),
}

impl ProviderKeys {
    /// `present`: the keys that the listener has now.
    fn open(settings: SignedTokens, present: Option<&ProviderKeys>) -> Result<ProviderKeys, KeySourceError> {
        // The provider may be down now.
        let known = present.filter(|present| present.is_of_same_provider(&settings));
        let known = known.map_or_else(Arc::default, |present| present.keys.clone());
        Ok(ProviderKeys { keys: key_source::open(&settings, &known)?, settings })
    }

    fn is_of_same_provider(&self, settings: &SignedTokens) -> bool {
        self.settings.keys == settings.keys && self.settings.issuer == settings.issuer
    }
}

impl ServerSecurity {
    /// Must run inside a tokio runtime if OAUTHBEARER is enabled.
    pub fn new(settings: &ListenerSecurity) -> Result<ServerSecurity, InvalidSecurity> {
        ServerSecurity::after(settings, None)
    }

    /// `present`: the keys that the listener has now.
    fn after(
        settings: &ListenerSecurity,
        present: Option<&ProviderKeys>,
    ) -> Result<ServerSecurity, InvalidSecurity> {
        let tls = settings.tls.as_ref().map(ServerTls::new).transpose()?;
        let has_sasl = !settings.mechanisms.is_empty();
        let signed = settings.tokens().and_then(|tokens| tokens.signed.clone());
        let provider = signed.map(|signed| ProviderKeys::open(signed, present)).transpose()?;
        let keys = provider.as_ref().map_or_else(Arc::default, |provider| provider.keys.clone());
        let sasl = has_sasl.then(|| SaslServer::new(settings, keys));
        sasl.iter().try_for_each(SaslServer::check_kerberos)?;
        Ok(ServerSecurity {
            tls: ArcSwapOption::from_pointee(tls),
            sasl: ArcSwapOption::from_pointee(sasl),
            keys: ArcSwapOption::from_pointee(provider),
        })
    }

    pub fn tls(&self) -> Option<Arc<ServerTls>> {
        self.tls.load_full()
    }

    pub fn sasl(&self) -> Option<Arc<SaslServer>> {
        self.sasl.load_full()
    }

    /// `None` unless the listener verifies signed OAUTHBEARER tokens.
    pub fn token_keys(&self) -> Option<Arc<TokenKeys>> {
        self.keys.load_full().map(|provider| provider.keys.clone())
    }

    /// Reads key stores again. The result takes effect with [`ServerSecurity::replace`].
    pub fn read_again(
        &self,
        settings: &ListenerSecurity,
        allowed: NameChanges,
    ) -> Result<ServerSecurity, ReloadError> {
        let new = ServerSecurity::after(settings, self.keys.load().as_deref())?;
        if let (Some(old), Some(new)) = (self.tls(), new.tls()) {
            old.compare(&new, allowed)?;
        }
        Ok(new)
    }

    /// Reads only the TLS stores again. A key store that is no renewal adds its reason to `refusals`, and has no
    /// effect. The result takes effect with [`ServerSecurity::replace`].
    pub fn with_current_files(
        &self,
        settings: &ListenerSecurity,
        refusals: &mut Vec<RenewalRefusal>,
    ) -> Result<ServerSecurity, TlsError> {
        let tls = self.tls().zip(settings.tls.as_ref());
        let tls = tls.map(|(tls, settings)| tls.with_current_files(settings, refusals));
        Ok(ServerSecurity { tls: ArcSwapOption::from_pointee(tls.transpose()?), ..Default::default() })
    }

    /// Takes over `new` for later connections. A listener neither gains nor loses TLS or SASL.
    pub fn replace(&self, new: &ServerSecurity) {
        if let (Some(_), Some(tls)) = (self.tls(), new.tls()) {
            self.tls.store(Some(tls));
        }
        if let (Some(_), Some(sasl)) = (self.sasl(), new.sasl()) {
            self.sasl.store(Some(sasl));
            self.keys.store(new.keys.load_full());
        }
    }
}
