//! Runs the commands of CHANGELOG.md and docs/operate/upgrade.md that check a cluster before and after its upgrade.

use crate::fixtures::user::follow;
use crate::support::broker::Broker;
use crate::support::process::{require, run};
use std::path::Path;
use std::process::Command;

const PAGE: &str = include_str!("../../../CHANGELOG.md");

#[test]
#[ignore = "slow, needs openssl, keytool"]
fn the_page_finds_trusted_certificates_that_are_no_authorities() {
    require(&["openssl", "keytool"]);
    let folder = tempfile::tempdir().unwrap();
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/certificates");
    let shell = |line: &str| {
        run(Command::new("sh").args(["-c", line]).current_dir(&folder).env("DATA", &data), b"").ok()
    };
    let line = |program: &str| PAGE.lines().find(|line| line.starts_with(program)).unwrap();
    let check = |program: &str, good: &str, bad: &str| {
        let found = |store: &str| shell(&line(program).replace("trust.p12", store));
        assert!(!found(good).contains("CN"), "{good}");
        let bad_ones = found(bad);
        assert!(bad_ones.matches("CN").count() == 1 && bad_ones.contains("node"), "{bad}: {bad_ones}");
    };
    shell(
        "cat $DATA/authority.pem $DATA/version-1-authority.pem >good.pem; cat good.pem $DATA/plain.pem >bad.pem",
    );
    check("openssl", "good.pem", "bad.pem");
    for name in ["good", "bad"] {
        shell(&format!("openssl pkcs12 -export -nokeys -in {name}.pem -out {name}.p12 -passout pass:secret"));
    }
    check("openssl", "good.p12", "bad.p12");
    for format in ["pkcs12", "jks"] {
        for (store, name) in
            [("good", "authority"), ("good", "version-1-authority"), ("bad", "authority"), ("bad", "plain")]
        {
            shell(&format!(
                "openssl x509 -in $DATA/{name}.pem | keytool -importcert -noprompt -alias {name} -keystore {store}.{format} \
                 -storetype {format} -storepass secret"
            ));
        }
        check("keytool", &format!("good.{format}"), &format!("bad.{format}"));
    }
}

#[test]
fn the_upgrade_guide_shows_the_levels_of_a_new_cluster() {
    let broker = Broker::start(&[]);
    follow(include_str!("../../../docs/operate/upgrade.md"), &broker.address());
}
