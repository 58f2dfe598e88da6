//! Commands and mirrors with the tokens of an identity provider, and the groups in them.

use crate::fixtures::audit::await_event;
use crate::fixtures::mirrors::SMALL;
use crate::fixtures::provider::Provider;
use crate::fixtures::schemas::REGISTRY;
use crate::fixtures::user::{User, shell};
use crate::support::broker::Broker;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::kafka::LocalKafka;
use crate::support::process::{Running, run, wait_until};
use crate::support::python::python;
use crate::support::sample::blocks;
use serde_json::json;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

const PAGE: &str = include_str!("../../../docs/operate/single-sign-on.md");

/// Gives the nodes a listener with the page's settings, and lets `User:ANONYMOUS` administer them. Returns its servers.
pub fn add_provider(cluster: &mut Cluster, count: i32, provider: &Provider) -> String {
    let servers = Vec::from_iter((1..=count).map(|id| cluster.add_listener(id, "USERS", "SASL_PLAINTEXT")));
    let of_page = blocks(PAGE, "properties")[0].lines().filter_map(|line| line.split_once('='));
    let own = [("super.users", "User:ANONYMOUS"), ("delegation.token.secret.key", "secret"), REGISTRY];
    for (key, value) in of_page.chain(own).chain(SMALL) {
        (1..=count).for_each(|id| cluster.node(id).set(key, value));
    }
    for (key, value) in provider.settings() {
        (1..=count).for_each(|id| cluster.node(id).set(key, &value));
    }
    servers.join(",")
}

/// Runs the page's commands that give the teams their ACLs, and waits until all nodes have them.
pub fn onboard(cluster: &mut Cluster, count: i32) -> User {
    let admin = User::of(&cluster.bootstrap());
    shell(&admin, blocks(PAGE, "sh")[0]);
    for id in 1..=count {
        User::of(&cluster.node(id).address()).await_text("acl list", "Group:hr");
    }
    admin
}

struct Company {
    cluster: Cluster,
    provider: Provider,
    servers: String,
    admin: User,
}

impl Company {
    fn start(count: i32) -> Company {
        let (provider, mut cluster) =
            (Provider::start(true), Cluster::prepared(&vec![BOTH; count as usize], &[]));
        let servers = add_provider(&mut cluster, count, &provider);
        cluster.begin();
        Company { admin: onboard(&mut cluster, count), cluster, provider, servers }
    }

    /// With the page's client properties, before `drave login`.
    fn newcomer(&self) -> User {
        let of_page =
            blocks(PAGE, "properties").into_iter().find(|block| block.contains("drave.login.issuer"));
        let own = of_page
            .unwrap()
            .replace("https://login.example.com", &self.provider.issuer)
            .replace("SASL_SSL", "SASL_PLAINTEXT");
        User::in_context(
            &self.servers,
            &format!("{own}https.ca.location={}", self.provider.certificates.authority()),
        )
    }

    fn person(&self, name: &str) -> User {
        let user = self.newcomer();
        let said = self.provider.sign_in(&user, &format!("user={name}")).ok();
        assert!(said.contains(&format!("as User:{name}, with the groups")), "{said}");
        user
    }

    fn service(&self, name: &str) -> User {
        User::in_context(&self.servers, &self.provider.service(name))
    }
}

#[test]
#[ignore = "slow, needs Python clients"]
fn two_teams_are_onboarded_by_their_groups_and_see_nothing_of_each_other() {
    let mut company = Company::start(3);
    let teams = [("ann", "shop", "hr"), ("bob", "hr", "shop")]
        .map(|(name, own, other)| (company.person(name), own, other));
    for (person, team, _) in &teams {
        person.drave(&format!("queue create {team}.jobs --group {team}.workers --attempts 2 --yes")).ok();
        person.run("drave", &["produce", &format!("{team}.jobs")], "job\n").ok();
        let consume = format!("consume {team}.jobs --share {team}.workers --count 1");
        for _ in 0..2 {
            person.drave(&format!("{consume} --exec false"));
        }
        person.await_text(&format!("group dead-letters {team}.workers"), "job");
        person.drave(&format!("group redrive {team}.workers")).ok();
        assert_eq!(person.drave(&consume).ok(), "job\n");
        // One of the nodes leads the registry, and the others forward to it.
        for (server, subject) in company.servers.split(',').zip(["a", "b", "c"]) {
            let add = format!(
                "drave schema add {team}.{subject}-value - --format avro --context prod --bootstrap {server}"
            );
            shell(person, &format!(r#"echo '"int"' | {add}"#));
        }
    }
    for (person, team, other) in &teams {
        for list in ["topic list", "group list", "queue list", "schema list"] {
            let listed = person.drave(list).ok();
            assert!(
                listed.contains(&format!("{team}.")) && !listed.contains(&format!("{other}.")),
                "{listed}"
            );
        }
        assert_eq!(person.drave(&format!("consume dlq.{other}.jobs --exit")).status.code(), Some(5));
    }
    let groups = json!({"event": "login", "principal": "User:ann", "details": {"groups": ["shop", "staff"]}});
    await_event(company.cluster.node(1), groups);
    assert!(!company.admin.drave("status").to_string().contains("Group:"));
    let logs = String::from_iter((1..=3).map(|id| company.cluster.node(id).log()));
    assert!(company.provider.issued("ann").concat().iter().all(|token| !logs.contains(token)));
}

#[test]
#[ignore = "slow, needs Python clients"]
fn a_person_keeps_access_as_long_as_the_provider_agrees() {
    let mut company = Company::start(1);
    company.provider.set("/lifetime", json!(6));
    let ann = company.person("ann");
    ann.drave("topic create shop.orders").ok();
    let printed = ann.drave("login --print-token").ok();
    assert!(company.provider.issued("ann").iter().any(|tokens| tokens[0] == printed.trim_end()), "{printed}");
    let tokens = ann.home.path().join(".config/drave/contexts/prod.tokens");
    assert_eq!(tokens.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    wait_until("parallel commands have shared two renewals", || {
        shell(
            &ann,
            "for n in 1 2 3 4; do drave topic list & all=\"$all $!\"; done; for pid in $all; do wait $pid; done",
        );
        company.provider.issued("ann").len() > 2
    });
    ann.refused(
        &format!("topic list --context prod --bootstrap {}", company.admin.address),
        "go only to its servers",
    );
    let mut reader = Running::start(
        &mut ann.command("drave", &["consume", "shop.orders", "--from", "start"]),
        &ann.home.path().join("read"),
    );
    company.admin.run("drave", &["produce", "shop.orders"], "first\n").ok();
    wait_until("ann reads", || reader.said().contains("first"));
    company.provider.set("/groups/ann", json!(["staff"]));
    wait_until("the open connection loses the group", || reader.ended());
    assert_eq!(ann.drave("topic list").ok(), "", "{}", reader.said());
    company.provider.disable("ann");
    ann.await_text("topic list", "your login has ended");
    ann.drave("logout").ok();
    assert!(!tokens.exists() && company.provider.log().contains("revoked ann"));
}

#[test]
#[ignore = "slow, needs Python clients"]
fn confluent_kafka_produces_with_the_client_credentials_of_the_page() {
    const PROGRAM: &str = "import sys, confluent_kafka
producer = confluent_kafka.Producer(dict(line.strip().split('=', 1) for line in sys.stdin))
producer.produce('shop.orders', 'paid')
producer.flush(120)";
    let company = Company::start(1);
    company.admin.drave("topic create shop.orders").ok();
    let of_page = blocks(PAGE, "properties")[2]
        .replace("https://login.example.com", &company.provider.issuer)
        .replace("SASL_SSL", "SASL_PLAINTEXT")
        .replace("billing", "ann")
        .replace("SECRET", "secret");
    let authority = company.provider.certificates.authority();
    let settings = format!("{of_page}https.ca.location={authority}\nbootstrap.servers={}", company.servers);
    run(Command::new(python()).args(["-c", PROGRAM]), settings.as_bytes()).ok();
    assert_eq!(company.admin.drave("consume shop.orders --from start --exit").ok(), "paid\n");
}

#[test]
#[ignore = "slow, needs Python clients"]
fn each_failed_login_says_what_to_change() {
    let mut company = Company::start(1);
    let (ann, service) = (company.newcomer(), company.service("bob"));
    ann.refused("topic list", "run drave login --context prod");
    ann.refused("login --print-token", "run drave login --context prod");
    ann.refused("login", "needs a terminal");
    assert!(company.provider.sign_in(&ann, "user=ann&deny=yes").failed().contains("access_denied"));
    let wrong = company.provider.service("bob").replace("secret=secret", "secret=old");
    User::in_context(&company.servers, &wrong)
        .refused("topic list", "check the client id and the client secret");
    let untrusting = company.provider.service("bob").replace("https.ca.location", "unused");
    User::in_context(&company.servers, &untrusting).refused("topic list", "certificate authority");
    for (pointer, value, status, why) in [
        ("/groups/bob", json!([7]), 5, "neither a string nor an array"),
        ("/lifetime", json!(-5), 5, "has just expired"),
        ("/audience", json!("other"), 5, "sasl.oauthbearer.expected.audience"),
        ("/is_down", json!(true), 4, "is unavailable: status 503"),
    ] {
        company.provider.set(pointer, value);
        let output = service.drave("topic list");
        assert!(output.status.code() == Some(status) && output.err.contains(why), "{output}");
        company.provider.set("/groups/bob", json!([]));
    }
    let output = service.drave("login --print-token");
    assert!(output.status.code() == Some(4) && output.err.contains("status 503"), "{output}");
}

#[test]
#[ignore = "slow, needs Python clients"]
fn a_worker_keeps_its_job_through_renewals_and_needs_no_provider_for_a_valid_token() {
    let mut company = Company::start(1);
    let ann = company.person("ann");
    company.provider.set("/is_down", json!(true));
    ann.drave("queue create shop.jobs --group shop.workers --yes").ok();
    ann.run("drave", &["produce", "shop.jobs"], "job\n").ok();
    company.admin.drave("config set group shop.workers share.record.lock.duration.ms=15000").ok();
    company.provider.set("/is_down", json!(false));
    company.provider.set("/lifetime", json!(4));
    let worker = company.service("ann");
    let (begun, done) = (worker.home.path().join("begun"), worker.home.path().join("done"));
    let job = format!("cat >> {}; until [ -e {} ]; do sleep 0.1; done", begun.display(), done.display());
    let words = ["consume", "shop.jobs", "--share", "shop.workers", "--count", "1", "--exec", &job];
    let mut running = Running::start(&mut worker.command("drave", &words), &worker.home.path().join("said"));
    wait_until("the job begins", || begun.exists());
    let before = company.provider.issued("ann").len();
    wait_until("the worker renews its token twice", || company.provider.issued("ann").len() >= before + 2);
    std::fs::write(done, "").unwrap();
    wait_until("the worker ends", || running.ended());
    assert_eq!(std::fs::read_to_string(begun).unwrap().trim(), "job", "{}", running.said());
    assert_eq!(ann.drave("consume shop.jobs --share shop.workers --exit").ok(), "", "{}", running.said());
}

#[test]
#[ignore = "slow, needs Python clients"]
fn work_that_outlives_a_token_neither_rests_on_a_group_nor_escapes_its_denials() {
    let company = Company::start(1);
    let (admin, ann, olga) = (&company.admin, company.service("ann"), company.service("olga"));
    ann.drave("topic create shop.mails shop.later").ok();
    let schedule = "topic set shop.later drave.schedule.target=shop.mails";
    ann.refused(schedule, "only a group has the Read permission on Topic:shop.later: grant it to User:ann");
    admin.drave("acl add User:ann --operation read,write --topic shop. --prefix").ok();
    ann.drave(schedule).ok();
    let token = || {
        ann.run(
            "kafka-delegation-tokens",
            &["--create", "--bootstrap-server", &company.servers, "--command-config", &context_of(&ann)],
            "",
        )
    };
    token().ok();
    admin.drave("acl add Group:staff --deny --operation read --topic shop.later").ok();
    assert!(token().failed().contains("add the same Deny for User:ann"));
    ann.refused(schedule, "requires the Read permission");
    admin.drave("topic create dlq.shop.own --config errors.deadletterqueue.group.enable=true").ok();
    admin.drave("acl add Group:shop --operation write --topic dlq.shop.own").ok();
    let letters = "config set group shop.readers errors.deadletterqueue.topic.name=dlq.shop.own";
    ann.refused(letters, "only a group has the Write permission");
    admin.drave("acl add User:ann --operation write --topic dlq.shop.own").ok();
    ann.refused(letters, "would escape the ACL Deny Read on Topic:shop.later for Group:staff");
    admin.drave("acl add User:ann --deny --operation read --topic shop.later").ok();
    ann.drave(letters).ok();
    token().ok();
    let source = Broker::start(&SMALL);
    let mirror = format!("mirror create m --from-bootstrap {} --yes", source.address());
    olga.refused(&mirror, "only a group has the Alter permission on Cluster");
    admin.drave("acl add User:olga --operation alter --on-cluster").ok();
    olga.drave(&format!("{mirror} --topic none")).ok();
    User::of(&source.address()).drave("topic create orders").ok();
    olga.refused("mirror set m --topic orders --yes", "permission on Topic:orders: grant it to User:olga");
    olga.drave("topic delete shop.later --yes").ok();
    olga.drave("topic restore shop.later").ok();
}

fn context_of(user: &User) -> String {
    user.home.path().join(".config/drave/contexts/prod.properties").display().to_string()
}

#[test]
#[ignore = "slow, needs Python clients"]
fn a_mirror_renews_its_tokens_and_reads_only_an_allowed_file() {
    let mut company = Company::start(1);
    company.provider.set("/lifetime", json!(4));
    company.admin.drave("topic create shop.orders hr.pay").ok();
    let mut standby = Broker::start(&SMALL);
    let target = User::of(&standby.address());
    let (properties, token) =
        (target.home.path().join("source.properties"), target.home.path().join("token"));
    std::fs::write(&properties, company.provider.service("olga")).unwrap();
    let source = format!("--from-bootstrap {} --from-config {}", company.servers, properties.display());
    target.drave(&format!("mirror create m {source} --yes")).ok();
    let before = company.provider.issued("olga").len();
    wait_until("the mirror renews its token twice", || company.provider.issued("olga").len() >= before + 2);
    company.admin.write("shop.orders", 0..3);
    target.await_copy(&company.admin, "shop.orders");
    company.provider.set("/lifetime", json!(600));
    company.service("olga").drave("topic list").ok();
    std::fs::write(&token, &company.provider.issued("olga").last().unwrap()[0]).unwrap();
    let url = format!("file://{}", token.display());
    let by_file = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url={url}"
    );
    std::fs::write(&properties, by_file).unwrap();
    target.refused(&format!("mirror set m {source}"), "drave.mirror.oauthbearer.allowed.urls");
    standby.terminate();
    standby.set("drave.mirror.oauthbearer.allowed.urls", &url);
    standby.restart();
    target.await_success(&format!("mirror set m {source}"));
    company.provider.set("/is_down", json!(true));
    company.admin.write("shop.orders", 3..6);
    target.await_copy(&company.admin, "shop.orders");
}

#[test]
#[ignore = "slow, needs Kafka broker, Python clients"]
fn mirror_check_examines_a_kafka_that_accepts_only_tokens() {
    let provider = Provider::start(true);
    let allowed = format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={}", provider.keys_url());
    let kafka = LocalKafka::with_variables(&[("JDK_JAVA_OPTIONS", allowed)], |port| {
        let module = "org.apache.kafka.common.security.oauthbearer";
        let mut settings = super::tokens::settings(port);
        settings.retain(|(key, _)| !key.contains("sasl."));
        settings.extend(provider.settings());
        settings.extend([
            (
                "listener.name.users.oauthbearer.sasl.jaas.config",
                format!("{module}.OAuthBearerLoginModule required;"),
            ),
            (
                "listener.name.users.oauthbearer.sasl.server.callback.handler.class",
                format!("{module}.OAuthBearerValidatorCallbackHandler"),
            ),
        ]);
        settings
    });
    let user = User::of("");
    let properties = user.home.path().join("source.properties");
    std::fs::write(&properties, provider.service("olga")).unwrap();
    let source = super::tokens::users_of(kafka.port());
    let checked =
        user.drave(&format!("mirror check --from-bootstrap {source} --from-config {}", properties.display()));
    assert!(checked.out.contains("OAUTHBEARER") && !checked.out.contains("unchecked"), "{checked}");
}

#[test]
fn without_the_claim_acls_of_groups_are_named() {
    let broker = Broker::start(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
    ]);
    let admin = User::of(&broker.address());
    let added = admin.drave("acl add Group:hr --deny --operation read --topic pay");
    assert!(added.status.success() && added.err.contains("drave.oauthbearer.groups.claim"), "{added}");
    admin.await_text("status", "for Group:hr");
}
