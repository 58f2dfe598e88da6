//! A mirror from Kafka to Drave, both with Kerberos and JKS.

use super::{JavaStores, Site, drave, with_properties};
use crate::fixtures::user::User;
use crate::support::broker::this_build;
use crate::support::kdc::Kdc;
use crate::support::process::wait_until;

#[test]
#[ignore = "slow, needs Kerberos, Kafka broker, keytool, openssl"]
fn a_cluster_moves_with_its_security_settings() {
    let kdc = Kdc::start(&["mirror", "alice"]);
    let stores = JavaStores::new(&kdc);
    let (old, mut new) = (Site::start(None, &kdc, &stores), Site::start(Some(this_build()), &kdc, &stores));
    old.admin.drave("topic create t -p 1").ok();
    for permission in [
        "User:mirror -a read,describe-configs -t *",
        "User:mirror -a describe,describe-configs -g *",
        "User:mirror -a describe,describe-configs --on-cluster",
        "User:alice -a read -t t -g readers",
    ] {
        old.admin.drave(&format!("acl add {permission}")).ok();
    }
    let login = |name| kdc.client("SASL_SSL", name) + &stores.properties;
    let read = |site: &Site| {
        let words = "consume t --group readers --from start --exit";
        with_properties(&kdc, &User::of(&site.secure), &login("alice"), words).ok()
    };
    old.admin.write("t", 0..2);
    assert_eq!(read(&old), "0\n1\n");

    let file = kdc.file("mirror.properties");
    let source = format!("--from-bootstrap {} --from-config {}", old.secure, file.display());
    let create = format!("mirror create m {source} --acls --yes");
    std::fs::write(&file, login("mirror").replace("useKeyTab", "useTicketCache")).unwrap();
    assert!(drave(&kdc, &new.admin, &create).failed().contains("a keytab of its own"));
    std::fs::write(&file, login("mirror")).unwrap();
    let report = drave(&kdc, &new.admin, &format!("mirror check {source}")).ok();
    assert!(report.contains("not mirrored\tSASL mechanism GSSAPI"), "{report}");
    drave(&kdc, &new.admin, &create).ok();

    // The node has the content of the keytab.
    std::fs::remove_file(kdc.keytab("mirror")).unwrap();
    new.node.restart(1);
    old.admin.write("t", 2..4);
    new.admin.await_copy(&old.admin, "t");
    new.admin.await_success("mirror promote m --yes");
    drop(old);
    assert_eq!(read(&new), "2\n3\n");
    new.admin.drave("mirror delete m").ok();
    wait_until("the keytab is erased", || new.node.log(1).contains("erased old credentials"));
}
