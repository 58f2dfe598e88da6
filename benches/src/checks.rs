//! The costs of ACL checks, metrics and logins, without a network.

use anyhow::{Context, Result};
use common::metrics::{RequestTimer, TopicCount, TopicTraffic};
use common::types::Wall;
use config::Secret;
use config::security::{ListenerSecurity, Mechanism, MechanismSettings, NodeLogin};
use metadata::change::{
    AclBinding, AclPattern, AclPatternType, AclPermission, AclResourceType, AclRule, Operation,
};
use metadata::image::{AclRequester, AclVerdict};
use metadata::{Change, MetadataImage};
use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};
use transport::sasl::{ClientExchange, Login, LoginStep, SaslServer, ScramAccount, ScramHash};

const TOPICS: usize = 1_000;
const CHECKS: u32 = 1_000_000;
const LOGINS: u32 = 2_000;
const ITERATIONS: i32 = 4_096;

pub fn run() -> Result<()> {
    println!("ACL check, {TOPICS} topics with ACLs: {:.0} ns", acl_check()?.as_nanos());
    println!("counting a produce request: {:.0} ns", counting().as_nanos());
    println!("SCRAM-SHA-512 login, without TLS: {:.1} µs", login()?.as_nanos() as f64 / 1e3);
    Ok(())
}

fn allow(name: String, kind: AclPatternType) -> Change {
    let rule = AclRule {
        principal: "User:alice".into(),
        host: "*".into(),
        operation: Operation::Read,
        permission: AclPermission::Allow,
    };
    Change::AclAdded(AclBinding {
        pattern: AclPattern { resource: AclResourceType::Topic, kind, name },
        rule,
    })
}

/// The time of one check. Half of the topics have an ACL of their own, the others share a prefix with ten more.
fn acl_check() -> Result<Duration> {
    let mut image = MetadataImage::default();
    let literal = (0..TOPICS / 2).map(|at| allow(format!("orders-{at}"), AclPatternType::Literal));
    let prefixed = (0..TOPICS / 20).map(|at| allow(format!("team-{at}-"), AclPatternType::Prefixed));
    image.apply_all(&literal.chain(prefixed).collect::<Vec<_>>()).context("ACLs can be added")?;
    let names = ["orders-77", "team-7-payments"];
    let requester = AclRequester { principal: "User:alice", host: "127.0.0.1", operation: Operation::Read };
    let begun = Instant::now();
    for at in 0..CHECKS as usize {
        let verdict = image.acls.check(AclResourceType::Topic, black_box(names[at % 2]), requester);
        anyhow::ensure!(verdict == AclVerdict::Allowed, "the ACLs allow the request");
    }
    Ok(begun.elapsed() / CHECKS)
}

/// The metrics of a produce request for one partition, with the reading of the clock at its end. The connection needs
/// the other reading anyway, to detect idle clients.
fn counting() -> Duration {
    const PRODUCE: i16 = 0;
    let traffic = TopicTraffic::default();
    let topic = traffic.of("orders");
    let begun = Instant::now();
    for _ in 0..CHECKS {
        let timer = RequestTimer::begin(PRODUCE, 9, begun.into());
        topic.add(TopicCount::ProduceRequests, 1);
        topic.add(TopicCount::RecordsIn, 10);
        topic.add(TopicCount::BytesIn, 1_000);
        black_box(timer).answered();
    }
    begun.elapsed() / CHECKS
}

/// The broker's part of a login.
fn login() -> Result<Duration> {
    let mechanism = Mechanism::ScramSha512;
    let settings = MechanismSettings {
        mechanism,
        max_session: None,
        users: Default::default(),
        tokens: None,
        kerberos: None,
    };
    let listener = ListenerSecurity { tls: None, mechanisms: vec![settings] };
    let server = Arc::new(SaslServer::new(&listener, Arc::default()));
    let salt = b"salt".to_vec();
    let hash = ScramHash::Sha512;
    let credential = hash.credential(&hash.salted_password("secret", &salt, ITERATIONS), salt, ITERATIONS);
    let user = "alice".to_owned();
    let password = Secret::new("secret");
    let client = ClientExchange::new(NodeLogin { mechanism, user, password });
    let mut spent = Duration::ZERO;
    for _ in 0..LOGINS {
        let mut exchange = client.begin();
        let mut received = vec![];
        let begun = Instant::now();
        let login = Login::new(server.clone());
        login.begin(mechanism.name(), false);
        spent += begun.elapsed();
        while let Some(token) = exchange.next(&received).map_err(anyhow::Error::msg)? {
            let begun = Instant::now();
            let step = login.continue_with(&token, Wall::default(), |_| {
                Some(ScramAccount { credential: credential.clone(), token: None })
            });
            spent += begun.elapsed();
            received = match step {
                LoginStep::Continue(token) | LoginStep::Done { token, .. } => token,
                other => anyhow::bail!("the login failed: {other:?}"),
            };
        }
    }
    Ok(spent / LOGINS)
}
