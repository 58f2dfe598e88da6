//! Broker keys for TLS, SASL, delegation tokens and the authorizer. Those for one listener have the prefix
//! `listener.name.<listener>.`.

use crate::config::key::{Key, class, flag, int, list, long, password, text};

pub(super) const KEYS: &[Key] = &[
    text("authorizer.class.name")
        .default("")
        .doc("org.apache.kafka.metadata.authorizer.StandardAuthorizer to check ACLs; if empty, every client may do everything."),
    int("connection.failed.authentication.delay.ms").default("100").at_least(0).doc("How long the response to a failed login is delayed."),
    long("connections.max.reauth.ms").default("0").doc("The longest time of a login. The client must log in again before, or its connection closes; 0 for no limit."),
    long("delegation.token.expiry.time.ms").default("86400000").at_least(1).doc("How long a delegation token is valid, and for how long it can be renewed at once."),
    long("delegation.token.max.lifetime.ms").default("604800000").at_least(1).doc("How long a delegation token can be valid with all its renewals."),
    password("delegation.token.secret.key").doc("The secret from which the passwords of delegation tokens are derived, equal on all nodes. Without it, there are no delegation tokens."),
    list("sasl.enabled.mechanisms").default("GSSAPI").per_broker().doc("The mechanisms by which clients may log in: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER."),
    password("sasl.jaas.config").per_broker().doc("The users of PLAIN and the credentials of this node; only as listener.name.LISTENER.MECHANISM.sasl.jaas.config."),
    text("sasl.mechanism.controller.protocol").default("GSSAPI").doc("The mechanism by which this node logs in at controllers."),
    text("sasl.mechanism.inter.broker.protocol").default("GSSAPI").per_broker().doc("The mechanism by which this node logs in at brokers."),
    int("sasl.oauthbearer.clock.skew.seconds").default("30").doc("How far the clocks of the issuer and of this node may differ."),
    list("sasl.oauthbearer.expected.audience").default("").doc("The audiences of accepted tokens. Required for signed tokens."),
    text("sasl.oauthbearer.expected.issuer").doc("The issuer of accepted tokens. Required for signed tokens."),
    long("sasl.oauthbearer.jwks.endpoint.refresh.ms").default("3600000").doc("How often the keys of the issuer are read again."),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms").default("10000").doc("The longest wait before the keys are read again after a failure."),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms").default("100").doc("The first wait before the keys are read again after a failure."),
    text("sasl.oauthbearer.jwks.endpoint.url").doc("The public keys of the issuer (JWKS), as an https URL or a file URL."),
    class("sasl.oauthbearer.jwt.validator.class").doc("Only the classes of Kafka are accepted."),
    text("sasl.oauthbearer.sub.claim.name").default("sub").doc("The claim of a token with the name of the user."),
    class("sasl.server.callback.handler.class").doc("Only for OAUTHBEARER: whether tokens must be signed."),
    int("sasl.server.max.receive.size").default("524288").doc("The largest request before the login, in bytes."),
    flag("ssl.allow.dn.changes").default("false").doc("Whether a new certificate may have another distinguished name when it is reloaded."),
    flag("ssl.allow.san.changes").default("false").doc("Whether a new certificate may lack a name of the old one when it is reloaded."),
    list("ssl.cipher.suites").default("").per_broker().doc("The allowed cipher suites by their IANA names; if empty, all supported ones."),
    text("ssl.client.auth").default("none").one_of(&["required", "requested", "none"]).per_broker().doc("Whether clients need a certificate. With SASL_SSL, only with the prefix of the listener."),
    list("ssl.enabled.protocols").default("TLSv1.2,TLSv1.3").per_broker().doc("The allowed versions of TLS."),
    text("ssl.endpoint.identification.algorithm").default("https").per_broker().doc("https if this node checks the host names of others; empty if it does not."),
    password("ssl.key.password").per_broker().doc("The password of the private key; if not set, that of the key store."),
    password("ssl.keystore.certificate.chain").per_broker().doc("The certificate of this node and its chain, as PEM text."),
    password("ssl.keystore.key").per_broker().doc("The private key, as PEM text in the format PKCS#8."),
    text("ssl.keystore.location").per_broker().doc("The file with the private key and the certificate chain: PKCS#12 or PEM."),
    password("ssl.keystore.password").per_broker().doc("The password of the key store."),
    text("ssl.keystore.type").default("JKS").per_broker().doc("PKCS12, PEM or JKS. The content of the file decides."),
    text("ssl.principal.mapping.rules").default("DEFAULT").doc("Rules that turn the distinguished name of a certificate into the name of a principal."),
    password("ssl.truststore.certificates").per_broker().doc("The certificates of trusted authorities, as PEM text."),
    text("ssl.truststore.location").per_broker().doc("The file with the certificates of trusted authorities: PKCS#12 or PEM."),
    password("ssl.truststore.password").per_broker().doc("The password of the trust store."),
    text("ssl.truststore.type").default("JKS").per_broker().doc("PKCS12, PEM or JKS. The content of the file decides."),
];
