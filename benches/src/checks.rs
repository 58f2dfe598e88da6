//! The costs of ACL checks, metrics and logins, without a network.

use anyhow::{Context, Result};
use common::metrics::{RequestTimer, TopicCount, TopicTraffic};
use common::types::{UserGroups, Wall};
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

const ACLS: usize = 10_000;
const TEAMS: usize = 500;
const GROUPS_OF_USER: usize = 50;
const CHECKS: u32 = 1_000_000;
const LOGINS: u32 = 2_000;
const ITERATIONS: i32 = 4_096;

pub fn run() -> Result<()> {
    for (rule, has_wildcard) in [("without", false), ("with", true)] {
        let [plain, member] = acl_checks(has_wildcard)?.map(|time| time.as_nanos());
        println!(
            "ACL check, {ACLS} ACLs, {rule} a rule for each team on *: {plain} ns, with {GROUPS_OF_USER} groups {member} ns"
        );
    }
    println!("counting a produce request: {:.0} ns", counting().as_nanos());
    println!("SCRAM-SHA-512 login, without TLS: {:.1} µs", login()?.as_nanos() as f64 / 1e3);
    Ok(())
}

fn allow(principal: String, name: String, kind: AclPatternType) -> Change {
    let rule =
        AclRule { principal, host: "*".into(), operation: Operation::Read, permission: AclPermission::Allow };
    Change::AclAdded(AclBinding {
        pattern: AclPattern { resource: AclResourceType::Topic, kind, name },
        rule,
    })
}

/// The time of one check for a user with ACLs of its own, and for one whose groups have them. Each team has a user and
/// a group, which both have ACLs on a prefix and on single topics.
fn acl_checks(has_wildcard: bool) -> Result<[Duration; 2]> {
    let mut acls = vec![];
    for (team, kind) in (0..TEAMS).flat_map(|team| [(team, "User"), (team, "Group")]) {
        let principal = format!("{kind}:team-{team}");
        let mut names = Vec::from_iter((1..ACLS / TEAMS / 2).map(|at| format!("orders-{team}-{at}")));
        if has_wildcard {
            names[0] = "*".into();
        }
        acls.extend(names.into_iter().map(|name| allow(principal.clone(), name, AclPatternType::Literal)));
        acls.push(allow(principal, format!("team-{team}-"), AclPatternType::Prefixed));
    }
    let mut image = MetadataImage::default();
    image.apply_all(&acls).context("ACLs can be added")?;
    // A provider also lists groups that have nothing to do with the cluster.
    let groups = (1..GROUPS_OF_USER).map(|at| format!("mailing-list-{at}")).chain(["team-7".to_owned()]);
    let plain = AclRequester::alone("User:team-7", "127.0.0.1", Operation::Read);
    let member =
        AclRequester { principal: "User:alice", groups: &UserGroups::from(Vec::from_iter(groups)), ..plain };
    Ok([acl_check(&image, plain)?, acl_check(&image, member)?])
}

fn acl_check(image: &MetadataImage, requester: AclRequester<'_>) -> Result<Duration> {
    let names = ["orders-7-7", "team-7-payments"];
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
