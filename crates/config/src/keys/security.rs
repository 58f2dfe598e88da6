//! Broker keys for TLS, SASL, delegation tokens and the authorizer. Those for one listener have the prefix
//! `listener.name.<listener>.`.

use crate::key::{Key, class, flag, int, list, long, password, text};
use crate::security::{GROUPS_CLAIM, PERSON_SCOPE};

pub(super) const KEYS: &[Key] = &[
    text("authorizer.class.name").default("").doc(
        "Set to org.apache.kafka.metadata.authorizer.StandardAuthorizer to enforce ACLs. If empty, \
             every client has all permissions.",
    ),
    int("connection.failed.authentication.delay.ms")
        .default("100")
        .at_least(0)
        .doc("How long the response to a failed authentication is delayed."),
    long("connections.max.reauth.ms").default("0").doc(
        "The maximum SASL session lifetime; 0 means no limit. A client that does not re-authenticate in \
         time is disconnected.",
    ),
    long("delegation.token.expiry.time.ms").default("86400000").at_least(1).doc(
        "How long a delegation token is valid after it is created, and the maximum period of each renewal.",
    ),
    long("delegation.token.max.lifetime.ms")
        .default("604800000")
        .at_least(1)
        .doc("The maximum lifetime of a delegation token, including all renewals."),
    password("delegation.token.secret.key").doc(
        "The secret from which delegation token passwords (HMACs) and the secret keys of SQS clients are \
         derived. It must be the same on all nodes. If not set, delegation tokens are disabled.",
    ),
    text("drave.console.oauth.audience")
        .doc("The audience parameter with which the console asks for tokens. Auth0 requires it."),
    text("drave.console.oauth.client.id").doc(
        "The OIDC client as which the console signs people in at sasl.oauthbearer.expected.issuer. If not set, \
         the console has no single sign-on.",
    ),
    password("drave.console.oauth.client.secret").doc("The secret of the console's OIDC client, if it has one."),
    text("drave.console.oauth.scope")
        .default(PERSON_SCOPE)
        .doc("The scopes for which the console asks the provider, separated by spaces. They must include openid."),
    list("drave.mirror.oauthbearer.allowed.urls").default("").doc(
        "The file URLs and local http URLs from which mirrors may get OAUTHBEARER tokens on this node. Any https \
         URL is allowed.",
    ),
    text(GROUPS_CLAIM).doc(
        "The token claim with the user's groups, or a path such as realm_access.roles. ACLs for Group:name match \
         only if it is set.",
    ),
    text("drave.ssl.keystore.key.location")
        .per_broker()
        .doc("The PEM file with the private key, if ssl.keystore.location contains only the certificate chain."),
    list("sasl.enabled.mechanisms").default("GSSAPI").per_broker().doc(
        "The SASL mechanisms that clients can authenticate with. PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, \
         OAUTHBEARER and GSSAPI are supported.",
    ),
    password("sasl.jaas.config").per_broker().doc(
        "The JAAS configuration that defines PLAIN users, the Kerberos keytab and this node's own credentials. \
         It must be set as listener.name.LISTENER.MECHANISM.sasl.jaas.config.",
    ),
    list("sasl.kerberos.principal.to.local.rules")
        .default("DEFAULT")
        .per_broker()
        .doc("Rules that map a Kerberos principal to a user name. DEFAULT accepts only the default realm."),
    text("sasl.kerberos.service.name")
        .per_broker()
        .doc("The first component of the nodes' Kerberos principals. Required for GSSAPI between nodes."),
    text("sasl.mechanism.controller.protocol")
        .default("GSSAPI")
        .doc("The SASL mechanism that this node uses to authenticate to controllers."),
    text("sasl.mechanism.inter.broker.protocol")
        .default("GSSAPI")
        .per_broker()
        .doc("The SASL mechanism that this node uses to authenticate to brokers."),
    flag("sasl.oauthbearer.allow.unverified.audience").default("false").doc(
        "Whether sasl.oauthbearer.expected.audience may be unset. Tokens issued for any other service are \
         then accepted.",
    ),
    flag("sasl.oauthbearer.allow.unverified.issuer").default("false").doc(
        "Whether sasl.oauthbearer.expected.issuer may be unset. Tokens of any issuer that signs with the \
         same keys are then accepted.",
    ),
    int("sasl.oauthbearer.clock.skew.seconds")
        .default("30")
        .doc("The tolerated clock skew between the token issuer and this node."),
    list("sasl.oauthbearer.expected.audience")
        .default("")
        .doc("The accepted token audiences (aud claim). Required for signed tokens."),
    text("sasl.oauthbearer.expected.issuer")
        .doc("The accepted token issuer (iss claim). Required for signed tokens."),
    long("sasl.oauthbearer.jwks.endpoint.refresh.ms")
        .default("3600000")
        .doc("How often the issuer's public keys (JWKS) are refreshed."),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms")
        .default("10000")
        .doc("The maximum backoff before a failed JWKS fetch is retried."),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms")
        .default("100")
        .doc("The initial backoff before a failed JWKS fetch is retried."),
    text("sasl.oauthbearer.jwks.endpoint.url")
        .doc("The https or file URL of the OAuth or OIDC issuer's public keys (JWKS)."),
    class("sasl.oauthbearer.jwt.validator.class")
        .doc("The JWT validator. Only Kafka's built-in class names are accepted."),
    text("sasl.oauthbearer.sub.claim.name")
        .default("sub")
        .doc("The token claim that contains the user name."),
    class("sasl.server.callback.handler.class")
        .doc("Determines whether OAUTHBEARER tokens must be signed. Not supported for other mechanisms."),
    int("sasl.server.max.receive.size")
        .bytes()
        .default("524288")
        .doc("The maximum request size before authentication, in bytes."),
    flag("ssl.allow.dn.changes")
        .default("false")
        .doc("Whether a reloaded certificate can have a different distinguished name (DN)."),
    flag("ssl.allow.san.changes").default("false").doc(
        "Whether a reloaded certificate can omit subject alternative names (SANs) listed in the previous \
         certificate.",
    ),
    list("ssl.cipher.suites")
        .default("")
        .per_broker()
        .doc("The IANA names of the enabled cipher suites. If empty, all supported suites are enabled."),
    text("ssl.client.auth").default("none").one_of(&["required", "requested", "none"]).per_broker().doc(
        "Whether clients must present a certificate (mutual TLS, mTLS). On a SASL_SSL listener, it applies \
         only when set with the listener prefix.",
    ),
    list("ssl.enabled.protocols").default("TLSv1.2,TLSv1.3").per_broker().doc("The enabled TLS versions."),
    text("ssl.endpoint.identification.algorithm").default("https").per_broker().doc(
        "Host name verification for connections to other nodes: https enables it, and an empty value \
         disables it.",
    ),
    password("ssl.key.password")
        .per_broker()
        .doc("The private key password. Defaults to the key store password."),
    password("ssl.keystore.certificate.chain")
        .per_broker()
        .doc("This node's certificate chain, as PEM text."),
    password("ssl.keystore.key").per_broker().doc("The private key, as PEM text in PKCS#8 format."),
    text("ssl.keystore.location")
        .per_broker()
        .doc("The JKS, PKCS#12 or PEM file that contains the private key and the certificate chain."),
    password("ssl.keystore.password").per_broker().doc("The key store password."),
    text("ssl.keystore.type").default("JKS").per_broker().doc(
        "PKCS12, PEM or JKS. The actual format is detected from the file contents.",
    ),
    text("ssl.principal.mapping.rules")
        .default("DEFAULT")
        .doc("Rules that map a certificate's distinguished name to a principal name."),
    password("ssl.truststore.certificates")
        .per_broker()
        .doc("The trusted certificate authority (CA) certificates, as PEM text."),
    text("ssl.truststore.location")
        .per_broker()
        .doc("The JKS, PKCS#12 or PEM file that contains the trusted certificate authority (CA) certificates."),
    password("ssl.truststore.password").per_broker().doc("The trust store password."),
    text("ssl.truststore.type").default("JKS").per_broker().doc(
        "PKCS12, PEM or JKS. The actual format is detected from the file contents.",
    ),
];
