//! The objects with a cluster's backups, and the encryption of the credentials in them.

use crate::deletion::ObjectDeletion;
use crate::encoding::{StoredFields, VersionedObject, decode, encode};
use crate::error::TierError;
use crate::store::RemoteStore;
use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::hmac;
use common::backup_catalog::BackupErasure;
use common::seam::Clock;
use common::seam::bucket::PutCondition;
use config::RemoteStorageSettings;
use serde::Serialize;
use serde::de::DeserializeOwned;
use storage::kafka_uuid;

pub(crate) const BACKUPS: &str = "backups";
pub(crate) const ERASURES: &str = "erasures";
/// The key is not stretched, so it must not be a password that people choose.
const MIN_KEY_CHARACTERS: usize = 32;

pub(crate) fn check_key(settings: &RemoteStorageSettings) -> Result<(), TierError> {
    if settings.backup_key.as_ref().is_none_or(|key| key.expose().len() >= MIN_KEY_CHARACTERS) {
        return Ok(());
    }
    Err(TierError::Setting(format!(
        "drave.backup.encryption.key needs at least {MIN_KEY_CHARACTERS} characters: if it is a reference such \
         as ${{dir:DIRECTORY:FILE}}, declare its provider in config.providers; for a new key, run \
         `openssl rand -base64 32`"
    )))
}

fn erasure_name(BackupErasure { topic, through, before }: BackupErasure) -> String {
    format!("{ERASURES}/{through}.{before}.{}", kafka_uuid::encode(topic))
}

fn parse_erasure(name: &str) -> Option<BackupErasure> {
    let mut parts = name.rsplit('/').next()?.splitn(3, '.');
    let (through, before) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    Some(BackupErasure { topic: kafka_uuid::decode(parts.next()?)?, through, before })
}

pub(crate) fn backup_name(number: u64) -> String {
    format!("{BACKUPS}/{number:020}")
}

impl RemoteStore {
    /// In ascending order.
    pub async fn backup_numbers(&self) -> Result<Vec<u64>, TierError> {
        let names = self.list(BACKUPS).await?;
        let mut numbers: Vec<u64> =
            names.iter().filter_map(|name| name.rsplit('/').next()?.parse().ok()).collect();
        numbers.sort();
        Ok(numbers)
    }

    pub async fn load_backup<T: VersionedObject>(&self, number: u64) -> Result<T, TierError> {
        let path = self.path(&backup_name(number))?;
        let (bytes, _) = self.get_at(&path).await?;
        StoredFields::of(&bytes).and_then(T::from_stored).ok_or(TierError::Corrupt(path))
    }

    /// The order survives either a clock that is set back or a `last` that is outdated.
    pub fn backup_number_after(last: u64) -> u64 {
        last.saturating_add(1).max(Clock::wall().unix_ms().unsigned_abs())
    }

    /// Succeeds once it has been read back.
    pub async fn put_backup(&self, number: u64, backup: &impl VersionedObject) -> Result<(), TierError> {
        self.check_writable()?;
        let (name, bytes) = (backup_name(number), backup.to_stored());
        let response = self.put(&name, bytes.clone(), PutCondition::IfAbsent).await;
        if self.get(&name).await?.is_none_or(|(stored, _)| stored != bytes) {
            return response.and(Err(TierError::Corrupt(self.path(&name)?)));
        }
        Ok(())
    }

    pub async fn delete_backup(&self, number: u64) -> Result<(), TierError> {
        self.delete(ObjectDeletion::OldBackup, &backup_name(number)).await
    }

    pub async fn erasures(&self) -> Result<Vec<BackupErasure>, TierError> {
        Ok(self.list(ERASURES).await?.iter().filter_map(|name| parse_erasure(name)).collect())
    }

    pub async fn add_erasure(&self, erasure: BackupErasure) -> Result<(), TierError> {
        self.check_writable()?;
        let path = self.path(&erasure_name(erasure))?;
        self.put_at(&path, encode(&erasure), PutCondition::Always).await?;
        self.get_at(&path).await.map(drop)
    }

    /// No backup to which it applies may remain.
    pub async fn delete_erasure(&self, erasure: BackupErasure) -> Result<(), TierError> {
        self.delete(ObjectDeletion::OldBackup, &erasure_name(erasure)).await
    }

    fn cipher(&self) -> Option<RandomizedNonceKey> {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.settings.backup_key.as_ref()?.expose().as_bytes());
        RandomizedNonceKey::new(&AES_256_GCM, hmac::sign(&key, b"drave backup credentials").as_ref()).ok()
    }

    /// `None` without a key.
    pub fn encrypt(&self, value: &impl Serialize) -> Option<Vec<u8>> {
        let mut bytes = encode(value).to_vec();
        let nonce = self.cipher()?.seal_in_place_append_tag(Aad::empty(), &mut bytes).ok()?;
        bytes.extend(nonce.as_ref());
        Some(bytes)
    }

    /// `None` without the key that has encrypted it.
    pub fn decrypt<T: DeserializeOwned>(&self, encrypted: &[u8]) -> Option<T> {
        let (bytes, nonce) = encrypted.split_last_chunk::<NONCE_LEN>()?;
        decode(self.cipher()?.open_in_place(Nonce::from(nonce), Aad::empty(), &mut bytes.to_vec()).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::testing::{BucketFault, MemoryBucket};
    use common::types::Uuid;
    use config::{BrokerConfig, Secret};
    use std::sync::Arc;
    use std::time::Duration;

    impl VersionedObject for u8 {
        fn to_stored(&self) -> bytes::Bytes {
            encode(self)
        }

        fn from_stored(fields: StoredFields<'_>) -> Option<u8> {
            fields.decode()
        }
    }

    fn with_key(bucket: &MemoryBucket, key: Option<&str>) -> Arc<RemoteStore> {
        let settings = RemoteStorageSettings {
            backup_key: key.map(Secret::new),
            ..BrokerConfig::default().remote_storage
        };
        RemoteStore::new(Arc::new(bucket.clone()), settings).of_cluster(Uuid::max())
    }

    #[tokio::test(start_paused = true)]
    async fn a_backup_is_stored_only_once_it_has_been_read_back() {
        let bucket = MemoryBucket::default();
        let store = with_key(&bucket, None);
        store.allow_writes(Duration::MAX);
        store.put_backup(1, &4_u8).await.unwrap();
        bucket.set_faults(&[BucketFault::DroppedWrite], 1);
        assert!(store.put_backup(2, &5_u8).await.is_err());
        assert_eq!(store.backup_numbers().await, Ok(vec![1]));
        assert_eq!(store.load_backup(1).await, Ok(4_u8));
    }

    #[tokio::test(start_paused = true)]
    async fn a_hold_lasts_until_it_is_released_or_lapses_and_needs_its_backup() {
        let bucket = MemoryBucket::default();
        let (store, reader) = (with_key(&bucket, None), with_key(&bucket, None));
        store.allow_writes(Duration::MAX);
        store.put_backup(7, &0_u8).await.unwrap();
        let hold = crate::RestoreHold::acquire(&reader, 7).await.unwrap();
        store.delete_backup(7).await.unwrap();
        assert!(store.held_backups(Clock::wall()).await.unwrap().contains(&7));
        hold.release().await.unwrap();
        assert!(bucket.objects().is_empty());
        assert!(crate::RestoreHold::acquire(&reader, 7).await.is_err());
        let later = Clock::wall().plus(Duration::from_secs(7200));
        assert!(store.held_backups(later).await.unwrap().is_empty() && bucket.objects().is_empty());
    }

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..Default::default()
        })]

        #[test]
        fn an_erasure_is_read_from_its_name_but_not_from_a_temporary_file(topic: u128, through: u64, before: i64) {
            let erasure = BackupErasure { topic: Uuid::from_u128(topic), through, before };
            let name = erasure_name(erasure);
            assert_eq!((parse_erasure(&name), parse_erasure(&format!("{name}.tmp"))), (Some(erasure), None));
        }
    }

    #[test]
    fn only_the_same_key_decrypts_credentials() {
        let stores = [Some("one"), Some("other"), None].map(|key| with_key(&MemoryBucket::default(), key));
        let encrypted = stores[0].encrypt(&"password").unwrap();
        assert!(!String::from_utf8_lossy(&encrypted).contains("password"));
        assert_eq!(stores[2].encrypt(&"password"), None);
        assert!(check_key(&stores[0].settings).is_err(), "too short");
        assert_eq!(
            stores.map(|store| store.decrypt::<String>(&encrypted)),
            [Some("password".into()), None, None]
        );
    }
}
