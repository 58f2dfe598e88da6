//! Reads arbitrary bytes as a key store and a trust store in the JKS format. `tests/data/certificates` has seeds.
#![no_main]

use config::Secret;
use config::security::{StoreSettings, StoreSource};
use libfuzzer_sys::fuzz_target;
use transport::tls::{export_key, export_trusted};

const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

fuzz_target!(|bytes: &[u8]| {
    let path = std::env::temp_dir().join(format!("drave-fuzz-jks-{}", std::process::id()));
    let content = [&MAGIC, bytes.get(MAGIC.len()..).unwrap_or_default()].concat();
    std::fs::write(&path, content).expect("the temporary directory is writable");
    // Without a store password, the digest does not keep changed bytes from the key's decryption.
    for password in [None, Some(Secret::new("secret"))] {
        let source = StoreSource::File(path.clone());
        let store = StoreSettings { source, password, key_password: Some(Secret::new("secret")) };
        let _ = (export_key(&store), export_trusted(&store));
    }
});
