//! Stores in the JKS format, compared with their conversions by `keytool -importkeystore`.

use super::*;
use crate::tls::handshake_config::IdentityChange;
use crate::tls::{export_key, export_trusted};

const RSA_PASSWORD: &str = "gehéim€𝄞";

fn with_passwords(name: &str, store: Option<&str>, key: Option<&str>) -> StoreSettings {
    let (password, key_password) = (store.map(Secret::new), key.map(Secret::new));
    StoreSettings { password, key_password, ..stored(name).unwrap() }
}

#[test]
fn a_store_has_the_content_of_its_conversion() {
    for (jks, converted) in [
        (with_passwords("rsa.jks", Some(RSA_PASSWORD), Some("schlüssel")), "rsa.p12"),
        // It has the keys b and a.
        (with_passwords("ec.jks", Some("secret"), Some("other-secret")), "ec.p12"),
        (with_passwords("old.jks", Some("secret"), None), "keytool.jks"),
    ] {
        assert_eq!(
            export_key(&jks).unwrap(),
            export_key(&stored(converted).unwrap()).unwrap(),
            "{converted}"
        );
    }
    for (jks, converted) in [("trust.jks", "keytool-trust.p12"), ("old.jks", "keytool.jks")] {
        for password in [Some("secret"), None] {
            let trusted = export_trusted(&with_passwords(jks, password, None)).unwrap();
            assert_eq!(trusted, export_trusted(&stored(converted).unwrap()).unwrap(), "{jks}");
        }
    }
}

#[test]
fn wrong_passwords_and_damage_are_named() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, bytes: &[u8]| {
        std::fs::write(folder.path().join(name), bytes).unwrap();
        with_passwords(folder.path().join(name).to_str().unwrap(), Some("secret"), None)
    };
    let whole = include_bytes!("../../../../../tests/data/certificates/old.jks");
    for (store, expected) in [
        (with_passwords("rsa.jks", Some("wrong"), Some("schlüssel")), "rsa.jks: the password is wrong"),
        (with_passwords("rsa.jks", Some(RSA_PASSWORD), None), "ssl.key.password is wrong or missing"),
        (with_passwords("trust.jks", Some("secret"), None), "trust.jks contains no private key"),
        (file("cut.jks", &whole[..700]), "cut.jks is a truncated or corrupt JKS file"),
        (file("other", &[0xce; 8]), "other is in the JCEKS format"),
    ] {
        let error = export_key(&store).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!(export_trusted(&with_passwords("trust.jks", Some("wrong"), None)).is_err());
}

#[test]
fn each_role_gets_the_key_whose_certificate_permits_it() {
    use credentials::certificate::distinguished_name;
    use credentials::key_store::{TlsRole, read_key};
    for file in ["two-roles.jks", "two-roles.p12"] {
        let store = with_passwords(file, Some("secret"), None);
        let name = |role| distinguished_name(&read_key(&store, role).unwrap().chain[0]).unwrap();
        assert_eq!(
            [name(TlsRole::Server), name(TlsRole::Client)],
            ["CN=serverAuth", "CN=clientAuth"],
            "{file}"
        );
    }
}

/// `other-client.p12` has the server key of `two-roles.p12`, and a client certificate that expires earlier.
#[test]
fn the_expiry_and_the_name_of_the_client_certificate_count_too() {
    let [old, new] = ["two-roles.p12", "other-client.p12"]
        .map(|file| ServerTls::new(&settings(stored(file), None)).unwrap());
    assert!(
        new.expiries().iter().min().unwrap().certificate.at
            < old.expiries().iter().min().unwrap().certificate.at
    );
    let compare = |distinguished_name| {
        old.compare(&new, NameChanges { distinguished_name, fewer_alternative_names: false })
    };
    let changed = IdentityChange::Name { old: "CN=clientAuth".into(), new: "CN=other".into() };
    assert_eq!([false, true].map(compare), [Err(changed), Ok(())]);
}
