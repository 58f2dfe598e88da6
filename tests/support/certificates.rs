//! Certificates of nodes and clients, in PEM files.

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use tempfile::TempDir;

/// A certificate authority with the files that it has signed.
pub struct Certificates {
    dir: TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl Certificates {
    pub fn new() -> Certificates {
        let dir = tempfile::tempdir().unwrap();
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        std::fs::write(dir.path().join("ca.pem"), params.self_signed(&key).unwrap().pem()).unwrap();
        Certificates { dir, issuer: Issuer::new(params, key) }
    }

    /// The certificate of the authority.
    pub fn authority(&self) -> String {
        self.dir.path().join("ca.pem").display().to_string()
    }

    /// Creates a private key and its certificate with the subject `CN=name`, for local connections.
    pub fn create(&self, name: &str) -> PathBuf {
        let path = self.dir.path().join(format!("{name}.pem"));
        self.write(name, &path);
        path
    }

    /// Writes such a key and certificate to `path`.
    pub fn write(&self, name: &str, path: &Path) {
        self.write_expiring(name, path, Duration::from_secs(10 * 365 * 24 * 3600));
    }

    pub fn write_expiring(&self, name: &str, path: &Path, lifetime: Duration) {
        let hosts = ["localhost".to_owned(), "127.0.0.1".to_owned()];
        let mut params = CertificateParams::new(hosts).unwrap();
        params.distinguished_name = Default::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_after = (SystemTime::now() + lifetime).into();
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        std::fs::write(path, format!("{}{}", key.serialize_pem(), certificate.pem())).unwrap();
    }

    /// The settings of a node with the key store `key`.
    pub fn settings(&self, key: &Path) -> [(&'static str, String); 4] {
        [
            ("ssl.keystore.location", key.display().to_string()),
            ("ssl.keystore.type", "PEM".into()),
            ("ssl.truststore.location", self.authority()),
            ("ssl.truststore.type", "PEM".into()),
        ]
    }
}
