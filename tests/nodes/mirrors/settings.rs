//! Group settings, ACLs and stored principals.

use super::node;
use crate::fixtures::mirrors::SMALL;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::process::{Running, wait_until};

const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

/// Everybody may use the resources that have no ACL.
fn node_with_acls() -> (Broker, User) {
    let settings = [AUTHORIZER, ("allow.everyone.if.no.acl.found", "true")];
    let broker = Broker::start(&[&SMALL[..], &settings].concat());
    let user = User::of(&broker.address());
    (broker, user)
}

fn run_all(user: &User, commands: &[&str]) {
    commands.iter().for_each(|command| _ = user.drave(command).ok());
}

#[test]
#[ignore = "slow"]
fn the_settings_of_a_group_follow_before_it_starts_and_so_does_their_removal() {
    let ((_source, old), (mut destination, new)) = (node(), node());
    let settings = "config set group workers share.auto.offset.reset=earliest drave.share.filter=key=none";
    run_all(&old, &["topic create jobs -p 1", settings]);
    old.write("jobs", 0..3);
    new.follow(&old);
    new.await_text("config show group workers", "key=none");
    destination.restart();
    old.drave("config set group workers --reset drave.share.filter").ok();
    new.await_copy(&old, "jobs");
    new.await_success("mirror promote m --yes");
    assert_eq!(new.drave("consume jobs --share workers -n 3").ok().lines().count(), 3);
}

#[test]
#[ignore = "slow"]
fn the_order_of_a_group_follows_only_while_it_has_no_members_here() {
    let ((_source, old), (_destination, new)) = (node(), node());
    old.drave("topic create jobs -p 1").ok();
    new.follow(&old);
    let mut command = new.command("drave", &["consume", "jobs", "--share", "workers"]);
    let mut member = Running::start(&mut command, &new.home.path().join("log"));
    new.await_text("group list", "Stable");
    old.drave("config set group workers drave.share.order=key").ok();
    new.await_text("mirror show m", "drave.share.order cannot follow while it has members at the target");
    assert!(!new.drave("config show group workers").ok().contains("drave.share.order"));
    member.terminate();
    new.await_text("config show group workers", "drave.share.order\tkey");
}

#[test]
#[ignore = "slow"]
fn no_topic_is_added_while_the_acls_cannot_follow() {
    let ((_source, old), (_destination, new)) = (node_with_acls(), node_with_acls());
    let grant = "User:ANONYMOUS -a alter,cluster-action --on-cluster";
    let denial = "User:ANONYMOUS -a describe --deny --on-cluster";
    run_all(&old, &["topic create orders -p 1", &format!("acl add {grant}")]);
    new.drave(&format!("mirror create m --from-bootstrap {} --acls --yes", old.address)).ok();
    run_all(&old, &["acl add User:* -a all -t salaries", "acl add User:eve -a read --deny -t salaries"]);
    run_all(
        &old,
        &[&format!("acl add {denial}"), "topic create salaries -p 1", "topic set orders segment.ms=77777"],
    );
    new.await_text("config show topic orders", "77777");
    new.await_text("mirror show m", "no topic is added until the ACLs follow");
    assert!(!new.drave("topic list").ok().contains("salaries"));
    old.drave(&format!("acl delete {denial}")).ok();
    wait_until("the topic is added", || new.drave("topic list").ok().contains("salaries"));
    assert!(new.drave("acl list").ok().contains("User:eve"));
}

#[test]
fn verify_fails_while_a_group_setting_exceeds_the_limit_of_the_target() {
    let limit = [("group.consumer.max.session.timeout.ms", "300000")];
    let (source, (_destination, new)) = (Broker::start(&[&SMALL[..], &limit].concat()), node());
    let old = User::of(&source.address());
    run_all(&old, &["topic create orders -p 1", "config set group slow consumer.session.timeout.ms=200000"]);
    new.follow(&old);
    wait_until("the refusal fails the verification", || {
        let verified = new.drave("mirror verify m");
        verified.status.code() == Some(1) && verified.out.contains("it is not copied")
    });
    old.drave("config set group slow consumer.session.timeout.ms=50000").ok();
    new.await_text("config show group slow", "50000");
    new.await_success("mirror verify m");
}

#[test]
fn verify_warns_about_quotas_until_they_are_equal() {
    let ((_source, old), (_destination, new)) = (node_with_acls(), node_with_acls());
    let quota = "quota set --user ann --client app producer_byte_rate=5000";
    old.drave("topic create orders -p 1").ok();
    old.drave(quota).ok();
    new.drave(&format!("mirror create m --from-bootstrap {} --acls --yes", old.address)).ok();
    new.await_success("mirror verify m");
    let warning = "only the source has producer_byte_rate=5000 for user ann with client-id app";
    assert!(new.drave("mirror verify m").ok().contains(warning));
    new.drave(quota).ok();
    wait_until("the warning ends", || !new.drave("mirror verify m").ok().contains("quotas"));
}

#[test]
fn missing_users_are_listed_and_a_failover_advises_a_failback_with_acls() {
    let ((_source, old), (_destination, new)) = (node_with_acls(), node_with_acls());
    old.drave("topic create orders -p 1").ok();
    old.run("drave", &["user", "set", "ann"], "a long password\n").ok();
    new.drave(&format!("mirror create m --from-bootstrap {} --acls --yes", old.address)).ok();
    new.await_text("mirror verify m", "only the source has SCRAM credentials");
    let failover = new.drave("mirror failover m --yes");
    assert!(failover.err.contains("--failback --acls"), "{failover}");
    assert!(failover.err.contains("any number of records from the last"), "even without lag: {failover}");
}

#[test]
#[ignore = "slow"]
fn without_acls_a_source_lends_its_principal_only_for_what_the_owner_may_copy() {
    let ((_source, old), (_destination, new)) = (node(), node_with_acls());
    run_all(&new, &["topic create due -p 1", "acl add User:ANONYMOUS -a describe,read -t due"]);
    run_all(&old, &["topic create due -p 1", "topic create later -p 1 --config drave.schedule.target=due"]);
    new.drave(&format!("mirror create m --from-bootstrap {} --topic later --yes", old.address)).ok();
    new.await_text("mirror show m", "wait until an authorized user sets their target topic again");
    new.drave("mirror failover m --yes").ok();
    new.drave("acl add User:ANONYMOUS -a write -t due").ok();
    new.write("later", 0..1);
    new.await_text("status", "a mirror has copied drave.schedule.target without the principal");
    assert_eq!(new.values("due"), "");
    new.drave("topic set later drave.schedule.target=due").ok();
    wait_until("the record is delivered", || new.values("due") == "0");
}
