//! The listener's side of a login. It never contacts the KDC.

use super::keytab::{MemoryKeytab, keys_of};
use super::library::{self, GssContext, GssCredential, GssUsage};
use super::{KerberosError, NO_SECURITY_LAYER, in_turn};
use config::security::KerberosService;
use std::sync::{Arc, LazyLock};
use tokio::sync::Semaphore;

/// The first component of the principal in an anonymous ticket (RFC 8062).
const ANONYMOUS: &str = "WELLKNOWN/";

/// Strangers must not occupy the threads that also serve the disks.
static TURNS: LazyLock<Arc<Semaphore>> = LazyLock::new(|| Arc::new(Semaphore::new(4)));

#[derive(Clone, Debug)]
pub(in crate::sasl) struct KerberosAcceptor(Arc<KerberosService>);

/// A login whose ticket is valid.
#[derive(Debug)]
pub(in crate::sasl) struct KerberosExchange {
    context: GssContext,
    user: String,
    /// The offer of no security layer, until it is sent.
    offer: Option<Vec<u8>>,
}

impl KerberosAcceptor {
    pub fn new(settings: KerberosService) -> KerberosAcceptor {
        KerberosAcceptor(Arc::new(settings))
    }

    /// Fails if the library, the key or the realm of the users is missing.
    pub fn check(&self) -> Result<(), KerberosError> {
        self.credential()?;
        if self.0.rules.needs_default_realm() && library::default_realm().is_none() {
            return Err(KerberosError::NoDefaultRealm);
        }
        Ok(())
    }

    /// Reads the keytab, so that a new key takes effect with the next login. The credential needs the keytab that is
    /// returned with it.
    ///
    /// For a named principal, the library looks up only the key version of the ticket. Without a name it tries each
    /// key, as Java does, so it gets a keytab without the keys of other services.
    fn credential(&self) -> Result<(GssCredential, Option<MemoryKeytab>), KerberosError> {
        let KerberosService { principal, keytab, .. } = &*self.0;
        let realm = if principal.contains('@') { None } else { library::default_realm() };
        let full_name = realm.map_or_else(|| principal.clone(), |realm| format!("{principal}@{realm}"));
        let own_keys = || {
            let content = std::fs::read(keytab).ok()?;
            let own = MemoryKeytab::new(&keys_of(&content, &full_name)?).ok()?;
            let path = format!("FILE:{}", own.path());
            Some((GssCredential::acquire(GssUsage::Accept, None, &[(c"keytab", &path)]).ok()?.0, Some(own)))
        };
        // The library explains what is wrong with the file.
        own_keys().map_or_else(|| Ok((key_of(principal, keytab, keytab)?, None)), Ok)
    }

    /// Validates the first token. Returns the response too.
    pub async fn accept(&self, token: &[u8]) -> Result<(KerberosExchange, Vec<u8>), KerberosError> {
        let (acceptor, token) = (self.clone(), token.to_vec());
        in_turn(&TURNS, move || acceptor.validate(&token)).await
    }

    fn validate(&self, token: &[u8]) -> Result<(KerberosExchange, Vec<u8>), KerberosError> {
        let mut context = GssContext::new()?;
        let (credential, _keytab) = self.credential()?;
        let (principal, proof) = context.accept(&credential, token)?;
        let user = self.0.rules.apply(&principal, library::default_realm().as_deref());
        let Some(user) = user.filter(|_| !principal.starts_with(ANONYMOUS)) else {
            return Err(KerberosError::NoUser(principal));
        };
        let offer = context.sign(&NO_SECURITY_LAYER)?;
        // Java's client does not ask for a proof.
        let (response, offer) = if proof.is_empty() { (offer, None) } else { (proof, Some(offer)) };
        Ok((KerberosExchange { context, user, offer }, response))
    }
}

impl KerberosExchange {
    /// The offer, if the client still waits for it.
    pub(crate) fn take_offer(&mut self) -> Option<Vec<u8>> {
        self.offer.take()
    }

    /// Returns the user if the client accepts the offer. As in Kafka, the authorization id that follows is ignored:
    /// kafka-python sends the name of the service there.
    pub fn finish(mut self, token: &[u8]) -> Option<String> {
        let choice = self.context.verify(token).ok()?;
        (choice.len() >= NO_SECURITY_LAYER.len() && choice[0] == NO_SECURITY_LAYER[0]).then_some(self.user)
    }
}

/// The key of a principal in the keytab at `path`, which messages call `name`.
pub(super) fn key_of(principal: &str, path: &str, name: &str) -> Result<GssCredential, KerberosError> {
    library::require()?;
    match GssCredential::acquire(GssUsage::Accept, Some(principal), &[(c"keytab", &format!("FILE:{path}"))]) {
        Ok((credential, _)) => Ok(credential),
        Err(why) if !library::has_valid_configuration() => Err(KerberosError::Configuration(why.to_string())),
        Err(why) => Err(KerberosError::Keytab {
            keytab: name.into(),
            principal: principal.into(),
            why: why.to_string(),
        }),
    }
}
