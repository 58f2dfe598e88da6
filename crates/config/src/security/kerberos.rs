//! The settings of GSSAPI, from the options of `Krb5LoginModule`.

use super::jaas::LoginModule;
use super::listener_reader::ListenerReader;
use super::{KerberosRules, Mechanism, Secret, refused};
use crate::check::InvalidSetting;

const JAAS: &str = "gssapi.sasl.jaas.config";
const RULES: &str = "sasl.kerberos.principal.to.local.rules";
const SERVICE: &str = "sasl.kerberos.service.name";
const KEYTAB_OPTIONS: &str = r#"useKeyTab=true keyTab="FILE" principal="NAME""#;

/// The identity of a listener, and the names of its users.
#[derive(Clone, Debug, PartialEq)]
pub struct KerberosService {
    pub principal: String,
    /// The path of the keytab.
    pub keytab: String,
    pub rules: KerberosRules,
}

/// The Kerberos login of a node, a command or a mirror.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KerberosLogin {
    /// The first component of the brokers' principals.
    pub service: String,
    /// `None` for the principal of the ticket cache.
    pub principal: Option<String>,
    pub keys: KerberosKeys,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KerberosKeys {
    /// The path of a keytab.
    Keytab(String),
    /// The content of a keytab in Base64.
    KeytabContent(Secret),
    /// Tickets that another program obtains, such as kinit. `None` for the default cache.
    TicketCache(Option<String>),
}

impl LoginModule {
    fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn is_enabled(&self, name: &str) -> bool {
        self.option(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The principal and the path of its keytab.
    fn keytab(&self) -> Option<(String, String)> {
        let path = self.option("keyTab").filter(|_| self.is_enabled("useKeyTab"))?;
        let bare = ["file://", "file:", "FILE:"].iter().find_map(|prefix| path.strip_prefix(prefix));
        Some((self.option("principal")?.to_owned(), bare.unwrap_or(path).to_owned()))
    }
}

impl KerberosService {
    pub(super) fn read(
        reader: &ListenerReader<'_>,
        module: Option<&LoginModule>,
    ) -> Result<KerberosService, InvalidSetting> {
        let (principal, keytab) = module.and_then(LoginModule::keytab).ok_or_else(|| {
            let why = format!(
                "GSSAPI, the default of sasl.enabled.mechanisms, requires a Krb5LoginModule with \
                 {KEYTAB_OPTIONS}"
            );
            refused(reader.own_name(JAAS), why)
        })?;
        let (name, rules) = reader.text_for("gssapi", RULES);
        let rules = KerberosRules::parse(&rules.unwrap_or_default()).map_err(|why| refused(name, why))?;
        Ok(KerberosService { principal, keytab, rules })
    }
}

impl KerberosLogin {
    /// Unlike a command, a node must not fall back on the tickets of the account under which it runs.
    pub(super) fn require_module(reader: &ListenerReader<'_>, key: &str) -> Result<(), InvalidSetting> {
        if reader.login_module(Mechanism::Gssapi.name(), Mechanism::Gssapi.login_module())?.is_some() {
            return Ok(());
        }
        let why = format!("GSSAPI, the default of {key}, requires a Krb5LoginModule with {KEYTAB_OPTIONS}");
        Err(refused(reader.own_name(JAAS), why))
    }

    /// `key` is the setting that has selected GSSAPI.
    pub(super) fn read(reader: &ListenerReader<'_>, key: &str) -> Result<KerberosLogin, InvalidSetting> {
        let module = reader.login_module(Mechanism::Gssapi.name(), Mechanism::Gssapi.login_module())?;
        let option = |name: &str| Some(module.as_ref()?.option(name)?.to_owned());
        let service = match (reader.text_for("gssapi", SERVICE), option("serviceName")) {
            ((name, Some(set)), Some(other)) if set != other => {
                return Err(refused(
                    name,
                    format!("{set} differs from the JAAS option serviceName, {other}"),
                ));
            }
            ((_, Some(service)), _) | (_, Some(service)) => service,
            ((name, None), None) => {
                let why = format!(
                    "GSSAPI, the default of {key}, requires the first component of the brokers' principals, \
                     such as kafka"
                );
                return Err(refused(name, why));
            }
        };
        let uses_cache = |module: &LoginModule| module.is_enabled("useTicketCache");
        let (principal, keys) = match module.as_ref().and_then(LoginModule::keytab) {
            Some((principal, path)) => (Some(principal), KerberosKeys::Keytab(path)),
            None if module.as_ref().is_none_or(uses_cache) => {
                (option("principal"), KerberosKeys::TicketCache(option("ticketCache")))
            }
            None => {
                let why = format!("Krb5LoginModule requires {KEYTAB_OPTIONS}, or useTicketCache=true");
                return Err(refused(reader.own_name(JAAS), why));
            }
        };
        Ok(KerberosLogin { service, principal, keys })
    }
}
