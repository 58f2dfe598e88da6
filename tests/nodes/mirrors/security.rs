//! TLS, logins, permissions and secrets.

use crate::fixtures::mirrors::SMALL;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::certificates::Certificates;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::wait_until;

const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
const ADMINISTRATOR: (&str, &str) = ("super.users", "User:ANONYMOUS");
const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const PASSWORD: &str = "opensesame";

#[test]
#[ignore = "slow"]
fn read_only_permissions_suffice_and_secrets_stay_hidden() {
    let (certificates, mut source) =
        (Certificates::new(), Cluster::prepared(&[BOTH], &[SMALL[0], SMALL[3], AUTHORIZER, ADMINISTRATOR]));
    let address = source.add_listener(1, "OUTSIDE", "SASL_SSL");
    certificates
        .settings(&certificates.create("node"))
        .iter()
        .for_each(|(key, value)| source.node(1).set(key, value));
    source.node(1).set("sasl.enabled.mechanisms", "PLAIN");
    source.node(1).set("listener.name.outside.ssl.client.auth", "required");
    source.node(1).set(
        "listener.name.outside.plain.sasl.jaas.config",
        &format!(r#"{MODULE} user_mirror="{PASSWORD}";"#),
    );
    source.begin();
    let mut destination = Broker::start(&[SMALL[0], AUTHORIZER, ADMINISTRATOR]);
    let (old, new, key) =
        (User::of(&source.bootstrap()), User::of(&destination.address()), certificates.create("client"));
    let (file, stores) = (
        new.home.path().join("source"),
        certificates.settings(&key).map(|(key, value)| format!("{key}={value}\n")),
    );
    let login = format!(r#"sasl.jaas.config={MODULE} username="mirror" password="{PASSWORD}";"#);
    std::fs::write(
        &file,
        format!("security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n{}{login}", stores.concat()),
    )
    .unwrap();
    for command in
        ["topic create t -p 1", "acl add User:mirror -a describe -t t", "acl add User:alice -a read -t t"]
    {
        old.drave(command).ok();
    }
    old.write("t", 0..2);
    old.values("t --group readers");
    let create =
        format!("mirror create m --from-bootstrap {address} --from-config {} --acls --yes", file.display());
    for (missing, grant) in [
        ("cluster's Describe", "describe --on-cluster"),
        ("lacks the Read", "read -t t"),
        ("lacks the DescribeConfigs", "describe-configs -t t"),
        ("group readers: the mirror's user lacks the Describe", "describe -g readers"),
    ] {
        new.refused(&create, missing);
        old.drave(&format!("acl add User:mirror -a {grant}")).ok();
    }
    new.drave(&create).ok();
    std::fs::remove_file(key).unwrap();
    destination.restart();
    new.await_text("acl list", "alice");
    new.await_text("group show readers", "t\t0\t2\t");
    ["alice", "mirror"]
        .iter()
        .for_each(|user| _ = old.drave(&format!("acl delete User:{user} -a read -t t")).ok());
    wait_until("the ACL is removed", || !new.drave("acl list").ok().contains("alice"));
    new.await_text("status", "lacks the Read permission at the source");
    let shown = new
        .run("sh", &["-ec", "cd; drave mirror show m -o table; drave debug bundle; tar xOf *.tar*"], "")
        .ok()
        + &destination.log();
    assert!(shown.contains(&address) && !shown.contains(PASSWORD) && !shown.contains("PRIVATE KEY"));
}

#[test]
#[ignore = "slow"]
fn a_mirror_does_only_what_its_creator_may_do() {
    let ((_source, old), destination) =
        (super::node(), Broker::start(&[AUTHORIZER, ("allow.everyone.if.no.acl.found", "true")]));
    let new = User::of(&destination.address());
    old.drave("topic create t").ok();
    new.follow(&old);
    new.drave("acl add User:ANONYMOUS -a describe -t t").ok();
    new.await_text("mirror show m", "lacks the Write permission");
    destination.await_log("is denied Write on Topic:LITERAL:t from 127.0.0.1, request Mirror m");
    new.drave("acl add User:ANONYMOUS -a describe --on-cluster").ok();
    for command in [&format!("create other --from-bootstrap {}", old.address), "pause m", "failover m --yes"]
    {
        new.refused(&format!("mirror {command}"), "Alter permission");
    }
}

#[test]
fn protected_records_are_not_mirrored_into_an_open_cluster() {
    let (source, mut target) = (Broker::start(&[AUTHORIZER, ADMINISTRATOR]), Broker::start(&[]));
    let (old, new) = (User::of(&source.address()), User::of(&target.address()));
    let create = |name| format!("mirror create {name} --from-bootstrap {} --topic {name} --yes", old.address);
    ["topic create a", "topic create b", "topic create c"]
        .iter()
        .for_each(|command| _ = old.drave(command).ok());
    target.set("advertised.listeners", &format!("PLAINTEXT://{}", new.address));
    target.set("listeners", &format!("PLAINTEXT://{}", new.address.replace("127.0.0.1", "")));
    target.restart();
    new.drave(&create("a")).ok();
    old.drave("acl add User:alice -a read -t b").ok();
    new.refused(&create("b"), "set authorizer.class.name");
    target.set("listeners", &format!("PLAINTEXT://{}", new.address));
    target.restart();
    new.drave(&create("c")).ok();
}
