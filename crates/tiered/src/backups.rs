//! The objects with a cluster's backups, and the encryption of the credentials in them.

use crate::deletion::ObjectDeletion;
use crate::encoding::{StoredFields, VersionedObject, decode, encode};
use crate::error::TierError;
use crate::store::RemoteStore;
use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::hmac;
use common::seam::Clock;
use common::seam::bucket::{BucketError, PutCondition};
use config::RemoteStorageSettings;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) const BACKUPS: &str = "backups";
/// The earlier ones are a fallback for a corrupt object.
const KEPT_BACKUPS: usize = 3;
/// The key is not stretched, so it must not be a password that people choose.
const MIN_KEY_CHARACTERS: usize = 32;

pub(crate) fn check_key(settings: &RemoteStorageSettings) -> Result<(), TierError> {
    if settings.backup_key.as_ref().is_none_or(|key| key.expose().len() >= MIN_KEY_CHARACTERS) {
        return Ok(());
    }
    Err(TierError::Setting(format!(
        "drave.backup.encryption.key needs at least {MIN_KEY_CHARACTERS} characters: create one with \
         `openssl rand -base64 32`"
    )))
}

fn backup_name(number: u64) -> String {
    format!("{BACKUPS}/{number:020}")
}

impl RemoteStore {
    /// In ascending order.
    async fn backup_numbers(&self) -> Result<Vec<u64>, TierError> {
        let names = self.list(BACKUPS).await?;
        let mut numbers: Vec<u64> =
            names.iter().filter_map(|name| name.rsplit('/').next()?.parse().ok()).collect();
        numbers.sort_unstable();
        Ok(numbers)
    }

    pub async fn latest_backup<T: VersionedObject>(&self) -> Result<Option<T>, TierError> {
        let Some(name) = self.backup_numbers().await?.pop().map(backup_name) else { return Ok(None) };
        let (bytes, _) = self.get(&name).await?.ok_or(BucketError::NotFound(self.path(&name)?))?;
        let backup = StoredFields::of(&bytes).and_then(T::from_stored);
        backup.map(Some).ok_or(TierError::Corrupt(self.path(&name)?))
    }

    /// Deletes old backups once the new one has been read back.
    pub async fn add_backup(&self, backup: &impl VersionedObject) -> Result<(), TierError> {
        self.check_writable()?;
        let (bytes, earlier) = (backup.to_stored(), self.backup_numbers().await?);
        // The order survives either a clock that is set back or an incomplete listing.
        let next = earlier.last().map_or(0, |last| last.saturating_add(1));
        let name = backup_name(next.max(Clock::wall().unix_ms().unsigned_abs()));
        let response = self.put(&name, bytes.clone(), PutCondition::IfAbsent).await;
        if self.get(&name).await?.is_none_or(|(stored, _)| stored != bytes) {
            return response.and(Err(TierError::Corrupt(self.path(&name)?)));
        }
        for number in earlier.into_iter().rev().skip(KEPT_BACKUPS - 1) {
            if !self.try_delete(ObjectDeletion::OldBackup, &backup_name(number)).await? {
                break;
            }
        }
        Ok(())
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
    async fn only_a_stored_backup_replaces_an_old_one() {
        let bucket = MemoryBucket::default();
        let store = with_key(&bucket, None);
        store.check(&[]).await.unwrap();
        for number in 0..5_u8 {
            store.add_backup(&number).await.unwrap();
        }
        bucket.set_faults(&[BucketFault::DroppedWrite], 1);
        assert!(store.add_backup(&5_u8).await.is_err());
        assert_eq!((store.latest_backup().await, bucket.objects().len()), (Ok(Some(4_u8)), KEPT_BACKUPS));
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
